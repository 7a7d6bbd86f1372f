"""Stores a sealed note in S3, and reads it again. It finds both services through its environment."""

import boto3

kms, s3 = boto3.client("kms"), boto3.client("s3")

sealed = kms.encrypt(KeyId="alias/uploads", Plaintext=b"a sealed note")
s3.create_bucket(Bucket="notes")
s3.put_object(Bucket="notes", Key="first", Body=sealed["CiphertextBlob"])

stored = s3.get_object(Bucket="notes", Key="first")["Body"].read()
print(kms.decrypt(CiphertextBlob=stored)["Plaintext"].decode())
