"""The clients of a run: one for the keys of each Region, and one for the directory of principals."""

import base64
import http.client
import json
import math
import random
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError, EndpointConnectionError

from harness.checks import fail
from harness.importing import WRAPPING_SPEC, wrapped
from harness.regions import ACCOUNT
from harness.specs import KINDS, MAC_BYTES, Kind

from .kinds import evidence
from .ledger import (
    ABSENT,
    ACCESS_KEY,
    ALIAS,
    DISABLED,
    ENABLED,
    MATERIAL,
    PENDING_DELETION,
    PRESENT,
    SCHEDULE,
    SHARED,
    STATE,
    Cell,
    Ledger,
    Write,
)
from .site import DAY_SECONDS, REGIONS, Site

ROOT = f"arn:aws:iam::{ACCOUNT}:root"
ALIASES = tuple(f"alias/name-{number}" for number in range(4))
WRAPPING = "RSAES_OAEP_SHA_256"
# Pauses between two requests of a client.
KEY_SECONDS, DIRECTORY_SECONDS = 0.08, 0.8
# Two clocks of a node count as equal up to this difference.
CLOCK_SECONDS = 2
# So many removals move a tag's tombstone to a row of its own.
FURTHER_REMOVED_TAGS = 200


@dataclass
class Key:
    """What the clients know of a key. `material` is set if they import it."""

    id: str
    material: bytes | None
    kind: Kind
    # Whether they import further versions. They neither replicate such a key nor delete its material.
    has_versions: bool


def policy(name: str) -> str:
    statement = {"Effect": "Allow", "Principal": {"AWS": ROOT}, "Action": "kms:*", "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Id": name, "Statement": [statement]})


class Client(threading.Thread):
    """Sends one request at a time, until the run ends."""

    def __init__(self, traffic: "Traffic", seed: str, pause: float) -> None:
        super().__init__(daemon=True)
        self.traffic, self.site, self.ledger = traffic, traffic.site, traffic.ledger
        self.random, self.pause = random.Random(seed), pause
        self.busy = threading.RLock()
        self.attempts = self.acknowledged = 0
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            while not self.traffic.ended.wait(self.pause):
                with self.busy:
                    self.act()
                    self.attempts += 1
        except Exception as error:
            self.error = error

    def act(self) -> None:
        raise NotImplementedError

    def record(self, cells: dict[Cell, str], sent: float, acknowledged: bool, **more: Any) -> list[Write]:
        writes = [Write(value, sent, self.site.now(), acknowledged, **more) for value in cells.values()]
        for cell, write in zip(cells, writes, strict=True):
            self.ledger.writes[cell].append(write)
        self.acknowledged += acknowledged and bool(cells)
        return writes


class KeyClient(Client):
    """Changes the keys of one Region. It also sends requests that a Region with outdated rows would accept."""

    def __init__(self, traffic: "Traffic", seed: int, region: str) -> None:
        super().__init__(traffic, f"{seed} {region}", KEY_SECONDS)
        self.region, self.connection = region, self.site.connect(region)
        self.keys: list[Key] = []
        # Replicas that another Region has ordered, and that this client has not seen yet.
        self.arriving: list[tuple[Key, list[Write]]] = []
        self.grants: dict[Cell, str] = {}
        self.recorded: list[Write] = []

    def send(self, operation: str, body: dict[str, Any], cells: dict[Cell, str] | None = None, **more: Any) -> Any:
        """Sends a request that sets these cells. Returns the answer if it is an acknowledgement."""
        sent, self.recorded = self.site.now(), []
        try:
            answer = self.connection.send(operation, body)
        except ConnectionRefusedError:
            return None
        except (OSError, http.client.HTTPException):
            answer = None
        is_acknowledged = answer is not None and answer.status == 200
        if is_acknowledged or answer is None or answer.status >= 500:
            self.recorded = self.record(cells or {}, sent, is_acknowledged, **more)
        return answer.json if is_acknowledged else None

    def cell(self, key: Key, name: str) -> Cell:
        return Cell(self.region, key.id, name)

    def unique(self) -> str:
        return f"{self.region}-{self.attempts}"

    def act(self) -> None:
        self.adopt_replica()
        self.keys = [key for key in self.keys if (self.region, key.id) not in self.ledger.destroyed]
        if self.random.random() < max(0.04, 1 / (1 + len(self.keys))):
            return self.create()
        key = self.random.choice(self.keys if self.random.random() < 0.5 else self.keys[-4:])
        changes = [self.change_state, self.change_alias, self.change_grant] * 2
        changes += [self.change_policy, self.change_tag, self.change_description, self.replicate, self.encrypt]
        changes += [self.change_import] * 2 if key.material else [self.rotate, self.rotate, self.change_schedule]
        return self.random.choice(changes)(key)

    def create(self, imported: float = 0.25, multi_region: float = 0.45) -> None:
        """Creates a key. The arguments are probabilities."""
        is_imported, name, sent = self.random.random() < imported, self.unique(), self.site.now()
        kinds = [it for it in KINDS if not is_imported or it.spec in MAC_BYTES]
        kind = KINDS[0] if self.random.random() < 0.7 else self.random.choice(kinds)
        body = {"MultiRegion": self.random.random() < multi_region, "Policy": policy(name), "Description": name}
        body |= kind.arguments()
        answer = self.send("CreateKey", {**body, "Origin": "EXTERNAL" if is_imported else "AWS_KMS"})
        if answer is None:
            return
        material = self.random.randbytes(MAC_BYTES.get(kind.spec, 32)) if is_imported else None
        has_versions = is_imported and kind == KINDS[0] and self.random.random() < 0.4
        key = Key(answer["KeyMetadata"]["KeyId"], material, kind, has_versions)
        self.record(first_cells(self.region, key, name), sent, True)
        self.keys.append(key)
        if is_imported:
            self.change_import(key)
        self.encrypt(key)

    def create_plain_key(self) -> Key:
        """Creates a single-Region key that no date will destroy."""
        name, sent = self.unique(), self.site.now()
        answer = self.send("CreateKey", {"Policy": policy(name), "Description": name})
        if answer is None:
            fail(f"{self.region} creates no key")
        key = Key(answer["KeyMetadata"]["KeyId"], None, KINDS[0], False)
        self.record(first_cells(self.region, key, name), sent, True)
        return key

    def has_created(self, key: Key) -> bool:
        """Only a key's creator changes what its Regions share, so that no two clients write the same cells."""
        return self.ledger.writes[self.cell(key, "policy")][0].value.startswith(self.region)

    def replicate(self, key: Key) -> None:
        free = [region for region in REGIONS if Cell(region, key.id, STATE) not in self.ledger.writes]
        if not (key.id.startswith("mrk-") and self.has_created(key) and free) or key.has_versions:
            return
        region, name = self.random.choice(free), self.unique()
        body = {"KeyId": key.id, "ReplicaRegion": region, "Policy": policy(name), "Description": name}
        self.send("ReplicateKey", body, first_cells(region, key, name), shared=True)
        if self.recorded:
            self.traffic.keys[region].arriving.append((key, self.recorded))

    def adopt_replica(self) -> None:
        """Begins to use a replica once its Region serves it. From then on its backup folder must have it."""
        if not self.arriving:
            return
        key, writes = self.arriving.pop(0)
        answer = self.send("DescribeKey", {"KeyId": key.id})
        if answer is None or answer["KeyMetadata"]["KeyState"] == "Creating":
            self.arriving.append((key, writes))
            return
        for write in writes:
            write.acknowledged, write.shared, write.answered = True, False, self.site.now()
        self.keys.append(key)

    def encrypt(self, key: Key) -> None:
        if found := evidence(self.send, key.id, key.kind):
            self.ledger.ciphertexts[key.id].setdefault(*found)

    def rotate(self, key: Key) -> None:
        self.send("RotateKeyOnDemand", {"KeyId": key.id})
        self.encrypt(key)

    def change_schedule(self, key: Key) -> None:
        if not self.has_created(key):
            return
        # The Region's store keeps a copy of a multi-Region key's schedule, so no loss of the majority may undo it.
        cell = self.cell(key, SCHEDULE)
        if self.ledger.last(cell) != ABSENT and self.random.random() < 0.5:
            self.send("DisableKeyRotation", {"KeyId": key.id}, {cell: ABSENT})
        else:
            # No such period ends during a run.
            days = self.random.randrange(2000, 2560)
            body = {"KeyId": key.id, "RotationPeriodInDays": days}
            self.send("EnableKeyRotation", body, {cell: str(days)})

    def set_state(self, key: Key, operation: str) -> None:
        state = {"EnableKey": ENABLED, "ScheduleKeyDeletion": PENDING_DELETION}.get(operation, DISABLED)
        body, due = {"KeyId": key.id}, math.inf
        if state == PENDING_DELETION:
            body, due = {**body, "PendingWindowInDays": 7}, self.site.now() + 7 * DAY_SECONDS - CLOCK_SECONDS
        self.send(operation, body, {self.cell(key, STATE): state}, due=due)

    def change_state(self, key: Key) -> None:
        operations = ["EnableKey", "EnableKey", "DisableKey"]
        if key.material is None:
            is_pending = self.ledger.last(self.cell(key, STATE)) == PENDING_DELETION
            operations += ["CancelKeyDeletion"] * 4 if is_pending else ["ScheduleKeyDeletion"]
        self.set_state(key, self.random.choice(operations))

    def change_import(self, key: Key) -> None:
        cell = self.cell(key, MATERIAL)
        if key.has_versions and key.id in self.ledger.ciphertexts:
            self.send_import(key, self.random.randbytes(32), {}, ImportType="NEW_KEY_MATERIAL")
            self.rotate(key)
            return
        if self.ledger.last(cell) == PRESENT and self.random.random() < 0.7 and not key.has_versions:
            self.send("DeleteImportedKeyMaterial", {"KeyId": key.id}, {cell: ABSENT})
            return
        self.send_import(key, key.material, {cell: PRESENT})
        if self.recorded and self.was_deleted_while_disabled(key):
            # As in AWS, the import that a key waits for enables it. The answer does not say whether it has waited.
            self.record({self.cell(key, STATE): ENABLED}, self.recorded[0].sent, False)
        self.encrypt(key)

    def send_import(self, key: Key, material: bytes, cells: dict[Cell, str], **more: str) -> None:
        body = {"KeyId": key.id, "WrappingAlgorithm": WRAPPING, "WrappingKeySpec": WRAPPING_SPEC}
        if (given := self.send("GetParametersForImport", body)) is None:
            return
        encrypted = base64.b64encode(wrapped(WRAPPING, base64.b64decode(given["PublicKey"]), material)).decode()
        body = {"KeyId": key.id, "ImportToken": given["ImportToken"], "EncryptedKeyMaterial": encrypted, **more}
        self.send("ImportKeyMaterial", {**body, "ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE"}, cells)

    def was_deleted_while_disabled(self, key: Key) -> bool:
        was_disabled = any(write.value == DISABLED for write in self.ledger.writes[self.cell(key, STATE)])
        return was_disabled and any(it.value == ABSENT for it in self.ledger.writes[self.cell(key, MATERIAL)][1:])

    def change_policy(self, key: Key) -> None:
        name = self.unique()
        self.send("PutKeyPolicy", {"KeyId": key.id, "Policy": policy(name)}, {self.cell(key, "policy"): name})

    def change_description(self, key: Key) -> None:
        text = self.unique()
        self.send("UpdateKeyDescription", {"KeyId": key.id, "Description": text}, {self.cell(key, "description"): text})

    def change_tag(self, key: Key) -> None:
        name, value = self.random.choice("ab"), self.unique()
        cell = self.cell(key, f"tag {name}")
        if self.ledger.last(cell) != ABSENT and self.random.random() < 0.6:
            self.send("UntagResource", {"KeyId": key.id, "TagKeys": [name]}, {cell: ABSENT})
            if self.random.random() < 0.5:
                others = [f"{value} {number}" for number in range(FURTHER_REMOVED_TAGS)]
                self.send("UntagResource", {"KeyId": key.id, "TagKeys": others})
        else:
            self.send("TagResource", {"KeyId": key.id, "Tags": [{"TagKey": name, "TagValue": value}]}, {cell: value})

    def change_alias(self, key: Key) -> None:
        name = self.random.choice(ALIASES)
        cell = Cell(self.region, name, ALIAS)
        operation = self.random.choice(["CreateAlias", "CreateAlias", "UpdateAlias", "UpdateAlias", "DeleteAlias"])
        if operation == "DeleteAlias":
            self.send(operation, {"AliasName": name}, {cell: ABSENT})
        else:
            self.send(operation, {"AliasName": name, "TargetKeyId": key.id}, {cell: key.id})

    def change_grant(self, key: Key) -> None:
        if self.grants and self.random.random() < 0.45:
            cell = self.random.choice(list(self.grants))
            body = {"KeyId": cell.subject, "GrantId": self.grants[cell]}
            if self.send("RevokeGrant", body, {cell: ABSENT}) is not None:
                del self.grants[cell]
            return
        name = self.unique()
        cell = self.cell(key, f"grant {name}")
        body = {"KeyId": key.id, "Name": name, "GranteePrincipal": ROOT, "Operations": ["Decrypt"]}
        if answer := self.send("CreateGrant", body, {cell: PRESENT}):
            self.grants[cell] = answer["GrantId"]


def first_cells(region: str, key: Key, name: str) -> dict[Cell, str]:
    """Returns the cells of a new key or replica."""
    values = {STATE: ENABLED, "policy": name, "description": name} | ({MATERIAL: ABSENT} if key.material else {})
    return {Cell(region, key.id, name): value for name, value in values.items()}


class DirectoryClient(Client):
    """Creates users with an access key, and revokes each access key once. No outcome depends on the order."""

    def __init__(self, traffic: "Traffic", seed: int) -> None:
        super().__init__(traffic, f"{seed} directory", DIRECTORY_SECONDS)
        self.iam = {region: self.site.client("iam", region, self.site.endpoint(region)) for region in REGIONS}
        self.secrets: dict[str, str] = {}
        # The user of each access key that is not revoked yet.
        self.users: dict[str, str] = {}

    def act(self) -> None:
        iam, sent = self.iam[self.random.choice(REGIONS)], self.site.now()
        cells: dict[Cell, str] = {}
        try:
            if len(self.users) <= self.random.randrange(1, 6):
                user = iam.create_user(UserName=f"user-{self.attempts}")["User"]["UserName"]
                made = iam.create_access_key(UserName=user)["AccessKey"]
                self.secrets[made["AccessKeyId"]], self.users[made["AccessKeyId"]] = made["SecretAccessKey"], user
                self.record({Cell(SHARED, made["AccessKeyId"], ACCESS_KEY): PRESENT}, sent, True, shared=True)
                return
            access_key = self.random.choice(list(self.users))
            cells = {Cell(SHARED, access_key, ACCESS_KEY): ABSENT}
            named = {"UserName": self.users.pop(access_key), "AccessKeyId": access_key}
            if self.random.random() < 0.5:
                iam.update_access_key(Status="Inactive", **named)
            else:
                iam.delete_access_key(**named)
            self.record(cells, sent, True)
        except EndpointConnectionError:
            return
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500:
                self.record(cells, sent, False)
        except BotoCoreError:
            self.record(cells, sent, False)


class Traffic:
    """All clients."""

    def __init__(self, site: Site, ledger: Ledger, seed: int) -> None:
        self.site, self.ledger, self.ended = site, ledger, threading.Event()
        self.keys = {region: KeyClient(self, seed, region) for region in REGIONS}
        self.directory = DirectoryClient(self, seed)
        self.clients: list[Client] = [*self.keys.values(), self.directory]

    @contextmanager
    def running(self) -> Iterator[None]:
        for client in self.clients:
            client.start()
        try:
            yield
        finally:
            self.ended.set()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Waits for the requests in progress, and holds further ones back."""
        with ExitStack() as stack:
            for client in self.clients:
                stack.enter_context(client.busy)
            self._raise_errors()
            yield

    def await_attempts(self, region: str, count: int) -> None:
        """Waits until a Region's client has tried so many further changes."""
        client = self.keys[region]
        goal = client.attempts + count
        self.site.until(f"{count} requests to {region}", lambda: self._raise_errors() or client.attempts >= goal)

    def await_changes(self, client: Client, count: int) -> None:
        """Waits until a client has so many further acknowledgements."""
        goal = client.acknowledged + count
        self.site.until(f"{count} acknowledged changes", lambda: self._raise_errors() or client.acknowledged >= goal)

    def _raise_errors(self) -> None:
        for client in self.clients:
            if client.error:
                raise client.error
