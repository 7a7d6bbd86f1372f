"""Runs the section of `docs/migration.md` that imports keys from Vault's transit engine."""

import json
import os
from base64 import b64decode, b64encode
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

from harness.checks import eventually
from harness.migration import (
    MESSAGE,
    PAGE,
    check_hmac_key,
    check_rsa_key,
    check_signing_key,
    check_symmetric_key,
    save_programs,
)
from packages.tools import attempt, call

from .shell import PATIENCE_SECONDS, Page, production, server

KEYS = {"signing": "ecdsa-p256", "rsa": "rsa-2048", "orders": "aes256-gcm96"}


def run(binary: Path, _prefix: Path) -> None:
    os.environ.update(VAULT_ADDR="http://127.0.0.1:8200", VAULT_TOKEN="example")
    vault = ("vault", "server", "-dev", "-dev-root-token-id", "example", "-dev-no-store-token")
    with server(*vault), production(binary) as cluster:
        enable = ("vault", "secrets", "enable", "transit")
        eventually("Vault is ready", lambda: attempt(*enable).returncode == 0, PATIENCE_SECONDS)
        for name, kind in KEYS.items():
            call("vault", "write", f"transit/keys/{name}", f"type={kind}")
        ciphertext = transit("encrypt/orders", "plaintext", "ciphertext")
        Path("order.vault").write_text(ciphertext)
        save_programs()
        os.environ["AWS_CONFIG_FILE"] = str(cluster.directory / "aws.config")
        Page(PAGE).follow("Import from Vault")

        versions = json.loads(call("vault", "read", "-format=json", "-field=keys", "transit/keys/signing"))
        public_key = load_pem_public_key(versions["1"]["public_key"].encode())
        der = public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        check_signing_key(cluster, "alias/vault-signing", der, raw(transit("sign/signing", "input", "signature")))
        check_hmac_key(cluster, "alias/vault-hmac", raw(transit("hmac/orders", "input", "hmac")))
        check_rsa_key(cluster, "alias/vault-rsa", raw(transit("encrypt/rsa", "plaintext", "ciphertext")))
        check_symmetric_key(cluster, "alias/vault-aes", raw(ciphertext), Path("order.meridian").read_bytes())


def transit(path: str, parameter: str, field: str) -> str:
    """Returns a field of Vault's answer to MESSAGE."""
    return call("vault", "write", f"-field={field}", f"transit/{path}", f"{parameter}={b64encode(MESSAGE).decode()}")


def raw(text: str) -> bytes:
    return b64decode(text.removeprefix("vault:v1:"))
