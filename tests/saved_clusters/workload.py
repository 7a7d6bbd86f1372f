"""The changes that a saved cluster has acknowledged. The facts follow from the requests, and are not read back."""

import base64
import json
import signal
import subprocess
import tempfile
from typing import Any

from botocore.config import Config

from harness import importing
from harness.checks import eventually
from harness.cluster import COMMAND_SECONDS
from harness.installed import API_PORT, Installed
from harness.regions import ACCOUNT, AP, EU, REGIONS, US, session

from .facts import Decryption, Facts, Key, User

ADMINISTRATOR = "administrator"
DENIED, UNKNOWN, DISABLED = "AccessDeniedException", "UnrecognizedClientException", "DisabledException"


def arn(user: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:user/{user}"


def status(cluster: Installed) -> tuple[bool, list[dict[str, Any]]]:
    """Returns whether the cluster is healthy, and the status of each Region."""
    command = [cluster.binary, "status", "--output", "json", "--cluster", cluster.file]
    answer = subprocess.run(command, capture_output=True, timeout=COMMAND_SECONDS)
    return answer.returncode == 0, json.loads(answer.stdout)["regions"]


class Workload:
    """Changes a running cluster, and records what it must answer afterwards."""

    def __init__(self, cluster: Installed, level: int) -> None:
        self.cluster = cluster
        self.kms = {region: cluster.kms(region) for region in REGIONS}
        self.facts = Facts(level, users=[User(ADMINISTRATOR, *cluster.credentials())])
        self.ciphertexts: dict[str, str] = {}

    def fill(self) -> None:
        """Makes the changes that all Regions see."""
        self.fill_single_region_keys()
        self.fill_multi_region_keys()
        self.fill_access()

    def fill_single_region_keys(self) -> None:
        for region in REGIONS:
            key = self.create(f"single-{region}", region)
            self.name(key)
            self.expect(self.encrypt(key), region)

        rotated = self.key(f"single-{EU}", EU)
        self.rotate(rotated)
        self.until_rotated(rotated)
        self.expect(self.encrypt(rotated), EU)

        imported = self.create("imported", US, Origin="EXTERNAL")
        self.import_into(imported)
        self.expect(self.encrypt(imported), US)

        disabled = self.create("disabled", AP)
        self.expect(self.encrypt(disabled), AP, error=DISABLED)
        self.disable(disabled)

        doomed = self.create("doomed", EU)
        answer = self.kms[EU].schedule_key_deletion(KeyId=doomed.id, PendingWindowInDays=30)
        doomed.state = "PendingDeletion"
        doomed.deletion_date = int(answer["DeletionDate"].timestamp())

    def fill_multi_region_keys(self) -> None:
        shared = self.create_everywhere("shared", US)
        self.name(shared)
        self.name(self.key("shared", EU))
        self.expect(self.encrypt(shared), *REGIONS)
        self.rotate(shared)
        self.until_rotated(*self.holders("shared"))
        self.expect(self.encrypt(shared), *REGIONS)

        promoted = self.create_everywhere("promoted", EU)
        self.expect(self.encrypt(promoted), *REGIONS)
        self.promote(promoted, AP)
        for holder in self.holders("promoted"):
            self.until(holder, "Enabled")

        # This key stays out of the third Region.
        imported = self.create("shared-import", US, MultiRegion=True, Origin="EXTERNAL")
        material = importing.new_material("SYMMETRIC_DEFAULT")
        self.import_into(imported, material)
        replica = self.replicate(imported, EU)
        self.until(replica, "PendingImport")
        self.import_into(replica, material)
        self.expect(self.encrypt(imported), US, EU)
        self.facts.keys.append(Key(imported.name, AP, imported.id, state=None))

        switched = self.create("switched", US, MultiRegion=True)
        self.until(self.replicate(switched, EU), "Enabled")

    def fill_access(self) -> None:
        shared = self.key("shared", US)
        secret = self.encrypt(shared)
        for user in ("grantee", "revoked", "revoked-last", "in-policy"):
            self.create_user(user, *REGIONS)
        for user in ("deleted", "keyless"):
            self.create_user(user, *REGIONS)
            self.allow_decrypt(user)

        self.grant(shared, "grantee")
        self.grant(self.key("shared", AP), "grantee")
        self.expect(secret, US, AP, user="grantee")
        self.expect(secret, EU, user="grantee", error=DENIED)

        self.revoke(shared, self.grant(shared, "revoked"))
        self.expect(secret, US, user="revoked", error=DENIED)
        self.grant(shared, "revoked-last")

        self.name_in_policy(self.key("shared", EU), "in-policy")
        self.expect(secret, EU, user="in-policy")
        self.expect(secret, US, user="in-policy", error=DENIED)

        self.confirmed("identity", "user", "delete", "deleted")
        self.expect(secret, *REGIONS, user="deleted", error=UNKNOWN)

    def end_clean(self) -> None:
        """Stops all nodes in good order."""
        self.change_access(*REGIONS)
        self.change_regional_properties()
        for region in REGIONS:
            self.stop(region)

    def end_killed(self) -> None:
        """Kills all nodes directly after changes in each Region. A replication and a rotation may be unfinished."""
        self.change_access(*REGIONS)

        late = self.create("late", AP, MultiRegion=True)
        secret = self.encrypt(late)
        self.expect(secret, AP)
        self.change_regional_properties()

        self.replicate(late, EU).pending = True
        self.expect(secret, EU, pending=True)
        self.rotate(self.key("promoted", AP))
        for holder in self.holders("promoted"):
            holder.pending = True

        for node in self.cluster.nodes.values():
            node.kill()
        for region in REGIONS:
            self.cluster.stop(region, signal.SIGKILL)

    def end_lagging(self) -> None:
        """Stops one Region, makes shared changes that concern it, and stops the others."""
        self.stop(AP)
        self.facts.lagging = AP
        self.until_a_leader_is_elected()

        late = self.create("late", US, MultiRegion=True)
        self.until(self.replicate(late, EU), "Enabled")
        self.replicate(late, AP).pending = True
        self.expect(self.encrypt(late), *REGIONS, pending=True)

        shared = self.key("shared", US)
        self.rotate(shared)
        self.activate_without(shared, AP)
        self.until_rotated(shared, self.key("shared", EU))
        self.key("shared", AP).pending = True
        self.expect(self.encrypt(shared), *REGIONS, pending=True)

        # The stopped Region still takes itself for the primary.
        self.promote(self.key("promoted", EU), US)
        self.key("promoted", AP).pending = True

        self.change_access(US, EU)
        self.change_regional_properties()
        self.stop(US)
        self.stop(EU)

    def change_access(self, *running: str) -> None:
        """Creates a user and deletes an access key."""
        secret = self.encrypt(self.key("promoted", US))
        self.create_user("late", *running)
        self.allow_decrypt("late")
        self.confirmed("identity", "access-key", "delete", self.user("keyless").access_key)

        is_missed = self.facts.lagging is not None
        self.expect(secret, *REGIONS, user="late", pending=is_missed)
        self.expect(secret, *REGIONS, user="keyless", error=UNKNOWN, pending=is_missed)

    def change_regional_properties(self) -> None:
        """Creates a key, revokes a grant and disables a replica."""
        single = self.create("late-single", EU)
        self.name(single)
        self.expect(self.encrypt(single), EU)

        shared = self.key("shared", US)
        self.expect(self.encrypt(shared), US, user="revoked-last", error=DENIED)
        self.revoke(shared, shared.grants[-1])

        secret = self.encrypt(self.key("switched", US))
        self.disable(self.key("switched", EU))
        self.expect(secret, US)
        self.expect(secret, EU, error=DISABLED)

    def key(self, name: str, region: str) -> Key:
        return next(key for key in self.holders(name) if key.region == region)

    def holders(self, name: str) -> list[Key]:
        return [key for key in self.facts.keys if key.name == name]

    def user(self, name: str) -> User:
        return next(user for user in self.facts.users if user.name == name)

    def expect(
        self, plaintext: str, *regions: str, user: str = ADMINISTRATOR, error: str | None = None, pending: bool = False
    ) -> None:
        """Records the result of Decrypt. In a lagging cluster, only the lagging Region has pending results."""
        for region in regions:
            is_pending = pending and self.facts.lagging in (None, region)
            decryption = Decryption(user, region, plaintext, error, is_pending, self.ciphertexts[plaintext])
            self.facts.decryptions.append(decryption)

    def create(self, name: str, region: str, **arguments: Any) -> Key:
        created = self.kms[region].create_key(Description=name, **arguments)["KeyMetadata"]
        key = Key(name, region, created["KeyId"])
        key.primary = region if "MultiRegion" in arguments else None
        key.rotations = None if "Origin" in arguments else 0
        self.facts.keys.append(key)
        return key

    def create_everywhere(self, name: str, region: str) -> Key:
        primary = self.create(name, region, MultiRegion=True)
        for other in REGIONS:
            if other != region:
                self.until(self.replicate(primary, other), "Enabled")
        return primary

    def replicate(self, primary: Key, region: str) -> Key:
        self.kms[primary.region].replicate_key(KeyId=primary.id, ReplicaRegion=region, Description=primary.name)
        replica = Key(primary.name, region, primary.id, primary=primary.region, rotations=primary.rotations)
        self.facts.keys.append(replica)
        return replica

    def import_into(self, key: Key, material: bytes | None = None) -> None:
        material = material or importing.new_material("SYMMETRIC_DEFAULT")
        importing.import_material(self.kms[key.region], key.id, "SYMMETRIC_DEFAULT", material)
        self.until(key, "Enabled")

    def name(self, key: Key) -> None:
        """Gives a key an alias and a tag."""
        kms = self.kms[key.region]
        kms.create_alias(AliasName=f"alias/{key.name}", TargetKeyId=key.id)
        key.aliases.append(f"alias/{key.name}")
        kms.tag_resource(KeyId=key.id, Tags=[{"TagKey": "region", "TagValue": key.region}])
        key.tags["region"] = key.region

    def encrypt(self, key: Key) -> str:
        """Encrypts a new plaintext, and returns that."""
        plaintext = f"{len(self.ciphertexts) + 1} under {key.name}"
        answer = self.kms[key.region].encrypt(KeyId=key.id, Plaintext=plaintext.encode())
        self.ciphertexts[plaintext] = base64.b64encode(answer["CiphertextBlob"]).decode()
        return plaintext

    def disable(self, key: Key) -> None:
        self.kms[key.region].disable_key(KeyId=key.id)
        key.state = "Disabled"

    def rotate(self, primary: Key) -> None:
        self.kms[primary.region].rotate_key_on_demand(KeyId=primary.id)
        for holder in self.holders(primary.name):
            holder.rotations = (holder.rotations or 0) + 1

    def activate_without(self, key: Key, region: str) -> None:
        def is_staged() -> bool:
            described = json.loads(self.cluster.run("keys", "describe", key.id, "--output", "json"))
            return sum(holder.get("has_staged_material") is True for holder in described["holders"]) == 2

        eventually("the running Regions have the staged material", is_staged)
        self.cluster.run("rotation", "activate", key.id, "--without", region, "--yes")

    def promote(self, key: Key, region: str) -> None:
        self.cluster.run("promote", key.id, "--to", region, "--yes")
        for holder in self.holders(key.name):
            holder.primary = region

    def grant(self, key: Key, user: str) -> str:
        answer = self.kms[key.region].create_grant(KeyId=key.id, GranteePrincipal=arn(user), Operations=["Decrypt"])
        key.grants.append(answer["GrantId"])
        return key.grants[-1]

    def revoke(self, key: Key, grant: str) -> None:
        self.kms[key.region].revoke_grant(KeyId=key.id, GrantId=grant)
        key.grants.remove(grant)

    def name_in_policy(self, key: Key, user: str) -> None:
        allowed = {f"arn:aws:iam::{ACCOUNT}:root": "kms:*", arn(user): "kms:Decrypt"}
        statements = [
            {"Effect": "Allow", "Principal": {"AWS": principal}, "Action": action, "Resource": "*"}
            for principal, action in allowed.items()
        ]
        key.policy = {"Version": "2012-10-17", "Statement": statements}
        self.kms[key.region].put_key_policy(KeyId=key.id, PolicyName="default", Policy=json.dumps(key.policy))

    def create_user(self, name: str, *running: str) -> None:
        """Creates a user with an access key, and waits until these Regions accept it."""
        self.cluster.run("identity", "user", "create", name)
        created = json.loads(self.cluster.run("identity", "access-key", "create", name, "--output", "json"))
        user = User(name, created["access_key_id"], created["secret_access_key"])
        self.facts.users.append(user)

        for region in running:
            sts = session(region, user.access_key, user.secret_key).client(
                "sts",
                endpoint_url=f"https://{self.cluster.hosts[region]}:{API_PORT}",
                verify=str(self.cluster.authority),
                config=Config(retries={"max_attempts": 0}),
            )
            eventually(f"{region} accepts {name}", sts.get_caller_identity)

    def allow_decrypt(self, user: str) -> None:
        statement = {"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*"}
        with tempfile.NamedTemporaryFile("w") as document:
            json.dump({"Version": "2012-10-17", "Statement": [statement]}, document)
            document.flush()
            self.cluster.run("identity", "policy", "put", user, "decrypt", "--document", document.name)

    def confirmed(self, *command: str) -> None:
        """Runs a command that asks for confirmation in later versions only."""
        confirmation = ["--yes"] if "--yes" in self.cluster.run(*command, "--help") else []
        self.cluster.run(*command, *confirmation)

    def stop(self, region: str) -> None:
        code = self.cluster.stop(region)
        assert code == 0, f"{region} ended with code {code}"

    def until(self, key: Key, state: str) -> None:
        def has_state() -> bool:
            return bool(self.kms[key.region].describe_key(KeyId=key.id)["KeyMetadata"]["KeyState"] == state)

        eventually(f"{key.name} is {state} in {key.region}", has_state)

    def until_rotated(self, *keys: Key) -> None:
        def is_rotated(key: Key) -> bool:
            return len(self.kms[key.region].list_key_rotations(KeyId=key.id)["Rotations"]) == key.rotations

        eventually(f"{keys[0].name} is rotated", lambda: all(is_rotated(key) for key in keys))

    def until_a_leader_is_elected(self) -> None:
        def running_region_leads() -> bool:
            return any(region.get("raft_role") == "leader" for region in status(self.cluster)[1])

        eventually("a running Region leads", running_region_leads)
