"""An identity provider that signs tokens as a Kubernetes cluster does."""

import base64
import json
import time

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from .regions import ACCOUNT

ISSUER = "https://kubernetes.default.svc/one"
PROVIDER = f"arn:aws:iam::{ACCOUNT}:oidc-provider/{ISSUER.removeprefix('https://')}"
POD = "system:serviceaccount:shop:orders"
KEY = rsa.generate_private_key(public_exponent=65537, key_size=2048)


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def key_set():
    """The public key as at a cluster's /openid/v1/jwks."""
    numbers = KEY.public_key().public_numbers()
    modulus, exponent = (encoded(n.to_bytes((n.bit_length() + 7) // 8)) for n in (numbers.n, numbers.e))
    key = {"use": "sig", "kty": "RSA", "kid": "one", "alg": "RS256", "n": modulus, "e": exponent}
    return json.dumps({"keys": [key]})


def token(subject=POD, audience="sts.amazonaws.com", age=0):
    """A projected service account token, with claims that only Kubernetes has."""
    at = int(time.time()) - age
    claims = {"iss": ISSUER, "sub": subject, "aud": [audience], "iat": at, "nbf": at, "exp": at + 3607}
    claims["kubernetes.io"] = {"namespace": "shop", "serviceaccount": {"name": "orders", "uid": "1"}}
    header = {"alg": "RS256", "kid": "one"}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in (header, claims))
    return f"{signed}.{encoded(KEY.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"
