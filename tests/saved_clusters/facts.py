"""What a saved cluster must answer. `tests/src/saved/facts.rs` reads and checks it."""

from dataclasses import dataclass, field
from typing import Any


@dataclass
class User:
    name: str
    access_key: str
    secret_key: str


@dataclass
class Key:
    """A key in one Region."""

    name: str
    region: str
    id: str
    # None if the Region must not have the key.
    state: str | None = "Enabled"
    # None for a single-Region key.
    primary: str | None = None
    # None for a kind of key that the workload does not rotate.
    rotations: int | None = None
    aliases: list[str] = field(default_factory=list)
    tags: dict[str, str] = field(default_factory=dict)
    grants: list[str] = field(default_factory=list)
    # None for the default policy.
    policy: dict[str, Any] | None = None
    # In Unix seconds. After this time the key may have been destroyed.
    deletion_date: int | None = None
    # Whether the Region had yet to learn or finish a change when it was saved.
    pending: bool = False


@dataclass
class Decryption:
    """A call of Decrypt by one user in one Region."""

    user: str
    region: str
    plaintext: str
    # None if the call must succeed.
    error: str | None
    pending: bool
    # In Base64.
    ciphertext: str


@dataclass
class Facts:
    level: int
    lagging: str | None = None
    users: list[User] = field(default_factory=list)
    keys: list[Key] = field(default_factory=list)
    decryptions: list[Decryption] = field(default_factory=list)
