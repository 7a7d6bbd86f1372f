"""MongoDB's client-side field level encryption with keys of a cluster: `python -m clients.mongodb_encryption ENDPOINT`.

libmongocrypt writes the requests to KMS and reads the answers itself, byte by byte. It needs no MongoDB server: the key
vault is a list in this process.
"""

import socket
import sys
from urllib.parse import urlsplit

import bson
from bson.binary import UUID_SUBTYPE, Binary
from pymongocrypt import libmongocrypt_version
from pymongocrypt.errors import MongoCryptError
from pymongocrypt.options import MongoCryptOptions
from pymongocrypt.synchronous.explicit_encrypter import ExplicitEncrypter
from pymongocrypt.synchronous.state_machine import MongoCryptCallback

from harness.checks import claim, equal, fail, holds, run
from harness.regions import ACCESS_KEY, AP, EU, SECRET_KEY, US, arn, clients, create, replicate

ENDPOINT = sys.argv[1]
us, eu, ap = clients(ENDPOINT).values()
DETERMINISTIC = "AEAD_AES_256_CBC_HMAC_SHA_512-Deterministic"
RANDOM = "AEAD_AES_256_CBC_HMAC_SHA_512-Random"
TIMEOUT_SECONDS = 30


class Vault(MongoCryptCallback):
    """What a MongoDB driver does for libmongocrypt: it keeps the wrapped data keys, and carries requests to KMS."""

    def __init__(self):
        self.keys = []

    def kms_request(self, kms_context):
        host, port = kms_context.endpoint.rsplit(":", 1)
        with socket.create_connection((host, int(port)), timeout=TIMEOUT_SECONDS) as connection:
            connection.sendall(kms_context.message)
            while (needed := kms_context.bytes_needed) > 0:
                kms_context.feed(connection.recv(needed) or fail("the answer ended before libmongocrypt had all of it"))

    def fetch_keys(self, filter):
        return list(self.keys)

    def insert_data_key(self, data_key):
        self.keys.append(bytes(data_key))
        return bson.decode(data_key)["_id"]

    def bson_encode(self, doc):
        return bson.encode(doc)

    def collection_info(self, database, filter):
        fail("explicit encryption asks for no collection")

    def mark_command(self, database, cmd):
        fail("explicit encryption asks for no markings")

    def close(self):
        pass


def encrypter(vault, secret_key=SECRET_KEY):
    """A client with an empty cache of data keys, so that it asks KMS."""
    provider = {"accessKeyId": ACCESS_KEY, "secretAccessKey": secret_key}
    return ExplicitEncrypter(vault, MongoCryptOptions({"aws": provider}))


def master_key(region, key_id):
    return {"region": region, "key": arn(region, key_id), "endpoint": urlsplit(ENDPOINT).netloc}


def seal(client, key, value, algorithm=RANDOM):
    return bytes(client.encrypt(bson.encode({"v": value}), algorithm, key_id=bytes(key)))


def unseal(client, sealed):
    return bson.decode(client.decrypt(sealed))["v"]


@claim
def fields_are_encrypted_and_read_by_another_client():
    vault, key_id = Vault(), create(us)
    writer = encrypter(vault)
    key = writer.create_data_key("aws", master_key(US, key_id), key_alt_names=["orders"])
    equal(Binary(bytes(key), UUID_SUBTYPE), key)
    for algorithm in (DETERMINISTIC, RANDOM):
        sealed = seal(writer, key, "4111 1111 1111 1111", algorithm)
        holds(b"4111" not in sealed, "the field is readable")
        equal(unseal(encrypter(vault), sealed), "4111 1111 1111 1111")


@claim
def data_keys_move_to_a_key_in_another_region():
    vault, key_id = Vault(), create(us, MultiRegion=True)
    replicate(us, eu, key_id)
    writer = encrypter(vault)
    sealed = seal(writer, writer.create_data_key("aws", master_key(US, key_id)), 7)
    other = create(ap)
    for region, target in ((EU, key_id), (AP, other)):
        rewrapped = encrypter(vault).rewrap_many_data_key({}, "aws", master_key(region, target))
        # The answer has the members that change, with which a driver updates its vault.
        vault.keys = [bson.encode(bson.decode(vault.keys[0]) | key) for key in bson.decode(rewrapped)["v"]]
        equal(bson.decode(vault.keys[0])["masterKey"]["region"], region)
        equal(unseal(encrypter(vault), sealed), 7)


@claim
def errors_reach_the_application():
    """libmongocrypt reads the code and the text of an error too."""
    vault, key_id = Vault(), create(us)
    writer = encrypter(vault)
    sealed = seal(writer, writer.create_data_key("aws", master_key(US, key_id)), 7)
    us.disable_key(KeyId=key_id)
    for client, text in (
        (encrypter(vault), "is disabled"),
        (encrypter(vault, "wrong"), "The request signature we calculated does not match"),
    ):
        try:
            unseal(client, sealed)
        except MongoCryptError as error:
            holds(text in str(error), error)
        else:
            fail(f"this had to be refused: {text}")
    us.enable_key(KeyId=key_id)
    equal(unseal(encrypter(vault), sealed), 7)


if __name__ == "__main__":
    sys.exit(run(f"libmongocrypt {libmongocrypt_version()}, {ENDPOINT}"))
