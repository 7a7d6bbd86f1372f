"""Evidence that a Region has a key's material, for every usage of a key."""

import base64
from collections.abc import Callable
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from harness.independent import new_private_key
from harness.specs import AGREE, ENCAPSULATE, MAC, SIGN, Kind

from .ledger import Ciphertext

MESSAGE = base64.b64encode(b"attack at dawn").decode()


def evidence(send: Callable[[str, dict[str, Any]], Any], key: str, kind: Kind) -> tuple[str, Ciphertext] | None:
    """Uses a key. Returns the material version and a request that only it can answer, or None without an answer."""
    named, algorithm = {"KeyId": key}, kind.algorithms[0]
    if kind.spec == "SYMMETRIC_DEFAULT":
        made = send("GenerateDataKey", {**named, "NumberOfBytes": 16})
        return made and (
            made["KeyMaterialId"],
            Ciphertext({"CiphertextBlob": made["CiphertextBlob"]}, made["Plaintext"]),
        )
    if kind.usage in (SIGN, MAC):
        make, check, member = (
            ("Sign", "Verify", "Signature") if kind.usage == SIGN else ("GenerateMac", "VerifyMac", "Mac")
        )
        body = {**named, "Message": MESSAGE, "SigningAlgorithm" if kind.usage == SIGN else "MacAlgorithm": algorithm}
        made = send(make, body)
        found = made and Ciphertext({**body, member: made[member]}, True, check, f"{member}Valid")
    elif kind.usage == AGREE:
        public = new_private_key(kind.spec).public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        body = {**named, "KeyAgreementAlgorithm": algorithm, "PublicKey": base64.b64encode(public).decode()}
        made = send("DeriveSharedSecret", body)
        found = made and Ciphertext(body, made["SharedSecret"], "DeriveSharedSecret", "SharedSecret")
    elif kind.usage == ENCAPSULATE:
        body = {**named, "EncapsulationAlgorithm": algorithm}
        made = send("Encapsulate", body)
        found = made and Ciphertext(
            {**body, "SharedSecretCiphertextBlob": made["SharedSecretCiphertextBlob"]},
            made["SharedSecret"],
            "Decapsulate",
            "SharedSecret",
        )
    else:
        body = {**named, "EncryptionAlgorithm": algorithm}
        made = send("Encrypt", {**body, "Plaintext": MESSAGE})
        found = made and Ciphertext({**body, "CiphertextBlob": made["CiphertextBlob"]}, MESSAGE)
    # Such a key has one version.
    return found and (kind.spec, found)
