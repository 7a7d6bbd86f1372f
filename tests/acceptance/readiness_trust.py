"""`meridian readiness` with Regions whose own files differ, and beyond Encrypt.

Usage: `python -m acceptance.readiness_trust MERIDIAN`.

ap-southeast-1 has the files of us-east-1, and eu-west-1 has others. Each verdict is compared with the real call. Needs
grpcurl.
"""

import json
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness import issuer
from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import COMMAND_SECONDS, die_with_parent, output_of
from harness.company import HOSTS, IAM, Company, allow, credentials_of, outcome
from harness.enclave import Enclave, NitroSystem
from harness.installed import GRPC_PORT, Installed
from harness.regions import ACCOUNT, AP, EU, US

ROTATED = ("rotated", "the-present-secret")
STEADY = ("steady", "the-same-secret-everywhere")
system = NitroSystem()


def verdicts(caller, *options):
    """Returns the verdicts of eu-west-1 and ap-southeast-1 on a caller's only use."""
    done = company.command("readiness", f"--without={US}", f"--principal={caller}", "--output=json", *options)
    uses = json.loads(done.stdout)["uses"]
    equal(len(uses), 1, done.stdout)
    by_region = {found["region"]: found["verdict"] for found in uses[0]["regions"]}
    return [by_region[EU], by_region[AP]]


def encrypts(credentials, region=US):
    return outcome(company.client(credentials, region).encrypt, KeyId=key, Plaintext=b"x") == "ok"


def only_eu_refuses(credentials, service, operation, **request):
    calls = (getattr(company.client(credentials, region, service), operation) for region in HOSTS)
    equal([outcome(call, **request) == "ok" for call in calls], [True, False, True], operation)


@claim
def a_secret_that_one_region_lacks_is_unknown_until_the_regions_can_compare_it():
    only_eu_refuses(ROTATED, "kms", "encrypt", KeyId=key, Plaintext=b"x")
    holds(encrypts(STEADY) and encrypts(STEADY, EU), "the neighbour in the file works")
    equal(verdicts("rotated"), ["unknown", "continues"])

    company.assume(company.role("batch", allow("kms:Encrypt")))
    company.user("after-batch")
    equal([verdicts("rotated"), verdicts("steady")], [["stops", "continues"], ["continues", "continues"]])


@claim
def a_session_stops_where_the_secret_for_its_renewal_differs():
    request = {"RoleArn": IAM + "role/batch", "RoleSessionName": "one"}
    only_eu_refuses(ROTATED, "sts", "assume_role", **request)
    holds(encrypts(credentials_of(company.client(ROTATED, US, "sts").assume_role(**request))), "the session works")
    equal(verdicts("batch"), ["stops", "continues"])


@claim
def other_keys_of_an_issuer_make_its_sessions_unknown():
    trust = {
        "Principal": {"Federated": issuer.PROVIDER},
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Condition": {"StringEquals": {f"{issuer.ISSUER.removeprefix('https://')}:sub": issuer.POD}},
    }
    role = company.role("pod", allow("kms:Encrypt"), trust=trust)
    company.user("after-pod")

    request = {"RoleArn": role, "RoleSessionName": "pod", "WebIdentityToken": issuer.token()}
    only_eu_refuses(STEADY, "sts", "assume_role_with_web_identity", **request)
    session = company.client(STEADY, US, "sts").assume_role_with_web_identity(**request)
    holds(encrypts(credentials_of(session)), "the session works")
    equal(verdicts("pod"), ["unknown", "continues"])


@claim
def a_missing_attestation_root_makes_an_enclave_unknown():
    request = {"KeyId": key, "NumberOfBytes": 32, "Recipient": Enclave(1).recipient(system)}
    only_eu_refuses(company.user("enclave", allow("kms:GenerateDataKey")), "kms", "generate_data_key", **request)
    equal(verdicts("enclave"), ["unknown", "continues"])


@claim
def rsa_calls_are_replayed_with_their_algorithm():
    rsa = company.key(EU, AP, KeySpec="RSA_2048", KeyUsage="ENCRYPT_DECRYPT")
    request = {"KeyId": rsa, "EncryptionAlgorithm": "RSAES_OAEP_SHA_1"}
    blob = company.admin[US].encrypt(Plaintext=b"x", **request)["CiphertextBlob"]
    condition = {"StringEquals": {"aws:RequestedRegion": EU, "kms:EncryptionAlgorithm": "RSAES_OAEP_SHA_1"}}
    reader = company.user("reader", allow("kms:Decrypt"), allow(Effect="Deny", Condition=condition))
    only_eu_refuses(reader, "kms", "decrypt", CiphertextBlob=blob, **request)
    equal(verdicts("reader"), ["stops", "continues"])


@claim
def grpc_calls_are_replayed_with_their_certificate():
    output_of(cluster.binary, "certificates", "principal", str(cluster.directory), "plugin")
    name = cluster.directory / "principal-plugin"
    command = ["grpcurl", "-cacert", cluster.authority, "-cert", f"{name}.pem", "-key", f"{name}-key.pem"]
    command += ["-d", json.dumps({"key_id": key, "plaintext": "eA=="})]

    def is_served(host):
        call = [f"{host}:{GRPC_PORT}", "meridian.kms.v1.Kms/Encrypt"]
        return subprocess.run([*command, *call], capture_output=True, timeout=COMMAND_SECONDS).returncode == 0

    equal([is_served(host) for host in HOSTS.values()], [True, False, True])
    equal(verdicts("plugin"), ["unknown", "continues"])


@claim
def a_mirror_has_the_calls_of_a_dead_region_and_of_its_lost_disk():
    option = f"--mirror={work / 'mirror'}"
    update_mirror()
    cluster.stop(US, signal.SIGKILL)
    equal(verdicts("rotated", option), ["unknown", "continues"])
    equal(verdicts("batch", option), ["unknown", "continues"])
    equal(verdicts("pod", option), ["unknown", "unknown"])
    equal(verdicts("enclave", option), ["unknown", "unknown"])
    # The plan gives the forecast only a moment, so a busy machine may get a plan without one.
    plan = ["promote", f"--from={US}", "--plan", option]
    eventually("a plan that ends with the last record", lambda: re.search("would stop.* on record", cluster.run(*plan)))

    shutil.rmtree(cluster.directory / US / "data")
    cluster.start(US)
    eventually("the Region has its key again", lambda: encrypts(STEADY))
    equal(verdicts("rotated", option), ["stops", "continues"], "before the mirror has seen the new log")
    update_mirror()
    equal(verdicts("rotated", option), ["stops", "continues"])
    done = company.command("readiness", f"--without={US}", "--principal=steady", "--output=json", option)
    equal([use["calls"] for use in json.loads(done.stdout)["uses"]], [2], "one call on each disk")


def update_mirror():
    last = company.admin[US].generate_random(NumberOfBytes=1)["ResponseMetadata"]["RequestId"].encode()
    mirror = work / "mirror"
    command = [cluster.binary, "audit", "mirror", f"--to={mirror}", f"--cluster={cluster.file}"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent) as process:
        try:
            eventually("a current mirror", lambda: any(last in file.read_bytes() for file in mirror.rglob("*.jsonl")))
        finally:
            process.terminate()


def prepare(region):
    folder = cluster.directory / region
    drift = "-former" if region == EU else ""
    (folder / "keys.json").write_text(issuer.key_set().replace('"one"', f'"one{drift}"'))
    (folder / "root.pem").write_bytes((NitroSystem() if drift else system).root_pem)
    with open(folder / "node.toml", "a") as file:
        file.write(f'\n[[sts.oidc_issuers]]\nurl = "{issuer.ISSUER}"\nkeys = "{folder / "keys.json"}"\n')
        file.write(f'[attestation]\nroots = ["{folder / "root.pem"}"]\n')

    with open(folder / "principals.toml", "a") as file:
        for name, secret in (STEADY, (ROTATED[0], ROTATED[1] + drift), ("plugin", "an-unused-secret")):
            file.write(f'[[principal]]\naccess_key = "{name}"\nsecret_key = "{secret}"\n')
            file.write(f'arn = "{IAM}user/{name}"\naccount = "{ACCOUNT}"\nadministrator = true\n')
            file.write(f'certificate = "spiffe://clients/principal/{name}{drift}"\n')


if __name__ == "__main__":
    alone("acceptance.readiness_trust")
    with Installed(str(Path(sys.argv[1]).absolute()), HOSTS) as cluster:
        work = Path(cluster.work.name)
        for region in HOSTS:
            prepare(region)
        cluster.start(*HOSTS)
        company = Company(cluster)
        key = company.key(EU, AP)
        sys.exit(run(f"readiness with different files, {sys.argv[1]}"))
