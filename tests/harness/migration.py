"""What the tests of `docs/migration.md` share: the page's programs, and checks of imported keys in every Region."""

import re
from pathlib import Path

from .checks import about, equal, holds, refused
from .installed import Installed
from .page import blocks

PAGE = Path(__file__).resolve().parents[2] / "docs" / "migration.md"
MESSAGE = b"attack at dawn"


def save_programs() -> None:
    """Saves each Python block in the working directory, under the name in its first line."""
    for code in blocks(PAGE, "python"):
        Path(re.match(r"# (\w+\.py)", code)[1]).write_text(code)


def check_signing_key(cluster: Installed, alias: str, public_key: bytes, signature: bytes, bits: int = 256) -> None:
    """Checks that every Region has this public key, and accepts the former signature of MESSAGE and its own."""
    request = {"KeyId": alias, "Message": MESSAGE, "SigningAlgorithm": f"ECDSA_SHA_{bits}"}
    for region in cluster.hosts:
        with about(f"{alias} in {region}"):
            kms = cluster.kms(region)
            equal(kms.get_public_key(KeyId=alias)["PublicKey"], public_key)
            for made in (signature, kms.sign(**request)["Signature"]):
                holds(kms.verify(**request, Signature=made)["SignatureValid"], "the signature is valid")


def check_hmac_key(cluster: Installed, alias: str, mac: bytes) -> None:
    """Checks that every Region computes the former MAC of MESSAGE."""
    for region in cluster.hosts:
        made = cluster.kms(region).generate_mac(KeyId=alias, Message=MESSAGE, MacAlgorithm="HMAC_SHA_256")
        equal(made["Mac"], mac, f"{alias} in {region}")


def check_rsa_key(cluster: Installed, alias: str, ciphertext: bytes, algorithm: str = "RSAES_OAEP_SHA_256") -> None:
    """Checks that every Region decrypts the former ciphertext of MESSAGE."""
    for region in cluster.hosts:
        opened = cluster.kms(region).decrypt(KeyId=alias, CiphertextBlob=ciphertext, EncryptionAlgorithm=algorithm)
        equal(opened["Plaintext"], MESSAGE, f"{alias} in {region}")


def check_symmetric_key(cluster: Installed, alias: str, former: bytes, new: bytes | None = None) -> None:
    """Checks that every Region refuses the former ciphertext, and decrypts a new one of MESSAGE."""
    clients = [cluster.kms(region) for region in cluster.hosts]
    new = new or clients[0].encrypt(KeyId=alias, Plaintext=MESSAGE)["CiphertextBlob"]
    for kms in clients:
        with about(f"{alias} in {kms.meta.region_name}"):
            equal(kms.decrypt(KeyId=alias, CiphertextBlob=new)["Plaintext"], MESSAGE)
            refused("InvalidCiphertextException", None, kms.decrypt, KeyId=alias, CiphertextBlob=former)
