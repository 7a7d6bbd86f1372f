"""Runs the recipes of `docs/migration.md` against a cluster from `meridian init`.

Usage: `python -m acceptance.migration MERIDIAN`.

A second cluster takes the place of AWS. The section on Vault is run by `tools.migration`.
"""

import configparser
import hashlib
import hmac
import importlib
import logging
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pkcs11
from aws_encryption_sdk import CommitmentPolicy, EncryptionSDKClient
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import pkcs12
from pkcs11 import Attribute, Mechanism, ObjectClass
from pkcs11.util.ec import encode_ecdsa_signature

from harness.alone import alone
from harness.checks import about, claim, equal, eventually, fail, holds, passed, refused, run
from harness.cluster import COMMAND_SECONDS
from harness.installed import Installed
from harness.migration import (
    MESSAGE,
    PAGE,
    check_hmac_key,
    check_rsa_key,
    check_signing_key,
    check_symmetric_key,
    save_programs,
)
from harness.page import follow, sections
from harness.regions import AP, EU, US, create

HOSTS = {US: "127.0.0.2", EU: "127.0.0.3", AP: "127.0.0.4"}
TOKEN = {"MODULE": "/usr/lib/softhsm/libsofthsm2.so", "TOKEN": "former", "PIN": "123456"}
DER = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
CONTEXT = {"table": "orders"}
# Far more than the commands of a section need, also on a busy machine.
SECTION_SECONDS = 300

Keys = list[Any]


def write_profiles() -> None:
    """Joins the profiles of the cluster and the profile `aws` in one file."""
    profiles, other = configparser.ConfigParser(), configparser.ConfigParser()
    profiles.read(cluster.directory / "aws.config")
    other.read(aws.directory / "aws.config")
    profiles["profile aws"] = other["default"]
    with open("aws.config", "w") as file:
        profiles.write(file)


def configure() -> None:
    """Gives this process and the page's commands the two clusters and the token, and no other AWS settings."""
    # The harness resets AWS_CONFIG_FILE when it creates its first client of a node.
    for owner in (cluster, aws):
        for region in owner.hosts:
            owner.kms(region)
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(
        TOKEN,
        AWS_CONFIG_FILE=os.path.abspath("aws.config"),
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        AWS_EC2_METADATA_DISABLED="true",
        SOFTHSM2_CONF=os.path.abspath("softhsm2.conf"),
        PATH=f"{Path(sys.executable).parent}:{os.environ['PATH']}",
    )


def move_in_and_out(
    write: Callable[[Keys], tuple[Any, Any]], read: Callable[[Keys, Any], Any], again: Callable[[Keys, Any], Any]
) -> None:
    """Takes the page's four steps in both directions. `write` returns what `read` must return, and the record."""
    find_key = importlib.import_module("keys").find_key
    outside = find_key("aws", create(aws.kms(US)))
    inside = find_key(US, create(cluster.kms(US), MultiRegion=True))
    records = []

    def serve(*instances: Keys) -> None:
        """Lets instances with these keys run side by side: each writes a record, and each reads all records."""
        records.extend(write(keys) for keys in instances)
        for keys in instances:
            equal([read(keys, record) for _, record in records], [expected for expected, _ in records])

    for old, new in ((outside, inside), (inside, outside)):
        with about(f"from {old.arn} to {new.arn}"):
            new.kms.enable_key(KeyId=new.arn)
            both, missed = [new, old], len(records)
            serve([old], both)
            try:
                read([new], records[missed][1])
            except Exception:
                passed()
            else:
                fail("the new key opens a record of the former key before step 2")
            records[:] = [(expected, again(both, record)) for expected, record in records]
            equal([read([old], record) for _, record in records], [it for it, _ in records], "the way back")
            serve(both, [new])
            old.kms.disable_key(KeyId=old.arn)
            serve([new])


@claim
def plain_data_keys_move_in_and_out_while_every_instance_reads_every_record() -> None:
    recipe = importlib.import_module("data_keys")
    move_in_and_out(
        lambda keys: recipe.generate(keys, CONTEXT),
        lambda keys, copies: recipe.unwrap(keys, copies, CONTEXT),
        lambda keys, copies: recipe.wrap_again(keys, copies, CONTEXT),
    )


@claim
def messages_of_the_encryption_sdk_move_in_and_out_with_their_context() -> None:
    recipe = importlib.import_module("messages")
    # The SDK logs a traceback for the message that the new key must not open.
    logging.getLogger("aws_encryption_sdk").setLevel(logging.CRITICAL)

    def write(keys: Keys) -> tuple[Any, bytes]:
        plaintext = os.urandom(100)
        return (plaintext, CONTEXT), recipe.encrypt(keys, plaintext, CONTEXT)

    move_in_and_out(write, recipe.decrypt, recipe.encrypt_again)

    old, new = (importlib.import_module("keys").find_key(US, create(cluster.kms(US))) for _ in range(2))
    first_version = EncryptionSDKClient(commitment_policy=CommitmentPolicy.FORBID_ENCRYPT_ALLOW_DECRYPT)
    message = first_version.encrypt(source=MESSAGE, keyring=recipe.keyring([old]))[0]
    moved = recipe.encrypt_again([new, old], message)
    equal(EncryptionSDKClient().decrypt(source=moved, keyring=recipe.keyring([new]))[0], MESSAGE)


@claim
def keys_from_files_keep_their_public_keys_macs_and_oaep_ciphertexts() -> None:
    signing, decrypting = ec.generate_private_key(ec.SECP256R1()), rsa.generate_private_key(65537, 2048)
    pem = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    files = {"signing.pem": signing.private_bytes(*pem), "rsa.pem": decrypting.private_bytes(*pem)}
    short = os.urandom(20)
    files |= {"hmac.key": short, "aes.key": os.urandom(32)}
    for name, content in files.items():
        Path(name).write_bytes(content)
    follow_section("Import from files")

    signature = signing.sign(MESSAGE, ec.ECDSA(hashes.SHA256()))
    check_signing_key(cluster, "alias/file-signing", signing.public_key().public_bytes(*DER), signature)
    check_hmac_key(cluster, "alias/file-hmac", hmac.digest(short, MESSAGE, "sha256"))
    nonce = os.urandom(12)
    check_symmetric_key(cluster, "alias/file-aes", nonce + AESGCM(files["aes.key"]).encrypt(nonce, MESSAGE, None))
    encrypt = decrypting.public_key().encrypt
    for algorithm, digest in (("RSAES_OAEP_SHA_1", hashes.SHA1()), ("RSAES_OAEP_SHA_256", hashes.SHA256())):
        oaep = padding.OAEP(padding.MGF1(digest), digest, None)
        check_rsa_key(cluster, "alias/file-rsa", encrypt(MESSAGE, oaep), algorithm)
        request = {"CiphertextBlob": encrypt(MESSAGE, padding.PKCS1v15()), "EncryptionAlgorithm": algorithm}
        refused("InvalidCiphertextException", None, cluster.kms(US).decrypt, KeyId="alias/file-rsa", **request)


def import_file(alias: str, spec: str, content: bytes, algorithm: str = "", password: str = "secret") -> str:
    """Runs the page's programs. Returns their complaint, which is empty after an import."""
    Path("key").write_bytes(content)
    is_secret = spec.startswith("HMAC")
    usage, kind = ("GENERATE_VERIFY_MAC", "secret") if is_secret else ("SIGN_VERIFY", "private")
    algorithm = algorithm or ("RSAES_OAEP_SHA_256" if is_secret else "RSA_AES_KEY_WRAP_SHA_256")
    command = ["python", "import_key.py", alias, spec, usage, algorithm, f"python wrap.py {kind} < key"]
    environment = os.environ | {"KEY_PASSWORD": password}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=SECTION_SECONDS)
    return done.stderr if done.returncode else ""


@claim
def key_files_in_their_usual_forms_move_in_and_others_leave_no_key() -> None:
    key, kms = ec.generate_private_key(ec.SECP256R1()), cluster.kms(US)
    encoding, form = serialization.Encoding, serialization.PrivateFormat
    plain, encrypted = serialization.NoEncryption(), serialization.BestAvailableEncryption(b"secret")
    files = {
        "pem": key.private_bytes(encoding.PEM, form.PKCS8, encrypted),
        "der": key.private_bytes(encoding.DER, form.TraditionalOpenSSL, plain),
        "p12": pkcs12.serialize_key_and_certificates(b"key", key, None, None, encrypted),
        "ssh": key.private_bytes(encoding.PEM, form.OpenSSH, plain),
    }
    for name, content in files.items():
        equal(import_file(name, "ECC_NIST_P256", content), "", name)
        equal(kms.get_public_key(KeyId=f"alias/{name}")["PublicKey"], key.public_key().public_bytes(*DER), name)
    before = kms.list_keys()["Keys"]
    for cause, complaint in {
        "KEY_PASSWORD": import_file("none", "ECC_NIST_P256", files["pem"], password="wrong"),
        "not RSA_2048": import_file("none", "RSA_2048", files["der"]),
        "exists already": import_file("pem", "ECC_NIST_P256", files["der"]),
    }.items():
        holds(cause in complaint and "Traceback" not in complaint, complaint)
    equal(kms.list_keys()["Keys"], before)
    holds("InvalidCiphertext" in import_file("none", "HMAC_256", bytes(32), "RSAES_OAEP_SHA_1"), "the wrong padding")
    [left] = [it["KeyId"] for it in kms.list_keys()["Keys"] if it not in before]
    equal(kms.describe_key(KeyId=left)["KeyMetadata"]["KeyState"], "PendingDeletion")


@claim
def long_hmac_secrets_keep_their_macs() -> None:
    for length in (44, 128, 129):
        secret = os.urandom(length)
        equal(import_file(f"mac-{length}", "HMAC_256", secret), "")
        check_hmac_key(cluster, f"alias/mac-{length}", hmac.digest(secret, MESSAGE, "sha256"))


@claim
def a_pss_signature_with_the_longest_salt_verifies_only_under_the_public_key() -> None:
    key, kms, digest = rsa.generate_private_key(65537, 2048), cluster.kms(US), hashes.SHA256()
    pem = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    equal(import_file("pss", "RSA_2048", key.private_bytes(*pem)), "")
    usual, longest = (padding.PSS(padding.MGF1(digest), salt) for salt in (32, padding.PSS.MAX_LENGTH))
    request = {"KeyId": "alias/pss", "Message": MESSAGE, "SigningAlgorithm": "RSASSA_PSS_SHA_256"}
    holds(kms.verify(**request, Signature=key.sign(MESSAGE, usual, digest))["SignatureValid"], "the usual salt")
    signature = key.sign(MESSAGE, longest, digest)
    refused("KMSInvalidSignatureException", None, kms.verify, **request, Signature=signature)
    public_key = serialization.load_der_public_key(kms.get_public_key(KeyId="alias/pss")["PublicKey"])
    public_key.verify(signature, MESSAGE, longest, digest)


@claim
def sensitive_keys_of_a_token_keep_their_public_keys_and_macs() -> None:
    Path("tokens").mkdir()
    Path("softhsm2.conf").write_text(f"directories.tokendir = {os.path.abspath('tokens')}\n")
    call("softhsm2-util --init-token --free --label {TOKEN} --pin {PIN} --so-pin 654321")
    token("--keypairgen --key-type EC:secp384r1 --label signing --id 01 --extractable")
    token("--keygen --key-type GENERIC:32 --label hmac --id 02 --extractable --sensitive --usage-sign")
    token("--keygen --key-type AES:32 --label aes --id 03 --extractable --sensitive")
    follow_section("Import from an HSM")

    with pkcs11.lib(TOKEN["MODULE"]).get_token(token_label=TOKEN["TOKEN"]).open(user_pin=TOKEN["PIN"]) as session:
        point = session.get_key(ObjectClass.PUBLIC_KEY, label="signing")[Attribute.EC_POINT]
        private = session.get_key(ObjectClass.PRIVATE_KEY, label="signing")
        signature = private.sign(hashlib.sha384(MESSAGE).digest(), mechanism=Mechanism.ECDSA)
        mac = session.get_key(label="hmac").sign(MESSAGE, mechanism=Mechanism.SHA256_HMAC)
        ciphertext = session.get_key(label="aes").encrypt(MESSAGE, mechanism_param=os.urandom(16))
    # The attribute is an OCTET STRING, whose header has two bytes.
    public_key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP384R1(), point[2:]).public_bytes(*DER)
    check_signing_key(cluster, "alias/hsm-signing", public_key, encode_ecdsa_signature(signature), 384)
    check_hmac_key(cluster, "alias/hsm-hmac", mac)
    check_symmetric_key(cluster, "alias/hsm-aes", ciphertext)


def follow_section(section: str) -> None:
    follow(PAGE, Path.cwd(), os.environ, SECTION_SECONDS, section, talkative=True)


def call(command: str) -> None:
    subprocess.run(command.format(**TOKEN).split(), check=True, capture_output=True, timeout=COMMAND_SECONDS)


def token(options: str) -> None:
    call("pkcs11-tool --module {MODULE} --token-label {TOKEN} --login --pin {PIN} " + options)


@claim
def the_page_has_no_other_commands() -> None:
    equal(sections(PAGE), ["Import from files", "Import from an HSM", "Import from Vault"])


if __name__ == "__main__":
    alone("acceptance.migration")
    binary = os.path.abspath(sys.argv[1])
    with Installed(binary, HOSTS) as cluster, Installed(binary, {US: "127.0.0.5"}, "aws") as aws:
        aws.launch(US)
        cluster.start(*HOSTS)
        eventually("the second cluster is ready", lambda: aws.is_ready(US))
        os.chdir(cluster.work.name)
        sys.path.insert(0, os.getcwd())
        save_programs()
        write_profiles()
        configure()
        sys.exit(run(f"moving in and out, {binary}"))
