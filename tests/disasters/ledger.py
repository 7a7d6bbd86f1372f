"""What clients were told, and the judge that compares a Region with it. Knows nothing of the product's code or files.

A cell is what one request sets. It must have the value of its last firm write, or of any later write. A write is firm
if it was acknowledged or a check has seen it, unless only a destroyed disk had it. A refused request is no write.
"""

import math
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple

ABSENT, PRESENT = "absent", "present"
ENABLED, DISABLED, PENDING_DELETION = "Enabled", "Disabled", "PendingDeletion"
# In place of a Region: the directory of principals, which all Regions share.
SHARED = "shared"
# Properties whose subject is not a key.
ALIAS, ACCESS_KEY = "alias", "access key"
STATE, MATERIAL, SCHEDULE = "state", "imported material", "rotation schedule"


class Cell(NamedTuple):
    """One property of a key, an alias or an access key."""

    region: str
    subject: str
    name: str


@dataclass
class Write:
    """A request that was acknowledged, or whose outcome is unknown. Times are seconds of one clock."""

    value: str
    sent: float
    answered: float
    acknowledged: bool
    # Whether only the control log has it, so that the loss of the majority may undo it.
    shared: bool = False
    # For ScheduleKeyDeletion, the earliest end of its waiting period.
    due: float = math.inf
    # When a check last read the value.
    seen: float = -math.inf


class Gap(NamedTuple):
    """A time during which the writes of a Region, or the shared ones, reached only disks that were then destroyed."""

    region: str
    since: float
    until: float


@dataclass
class Reading:
    """What one Region answers now. A cell that is not listed is absent."""

    region: str
    at: float
    # The keys, aliases and access keys that were asked for.
    subjects: set[str] = field(default_factory=set)
    cells: dict[Cell, str] = field(default_factory=dict)
    # By key and material version: the plaintext that Decrypt returns, or None if it refuses.
    plaintexts: dict[tuple[str, str], str | bool | None] = field(default_factory=dict)

    def value(self, cell: Cell) -> str:
        return self.cells.get(cell, ABSENT)


class Ciphertext(NamedTuple):
    """A request that needs one material version, such as the decryption of an acknowledged data key."""

    request: dict[str, Any]
    plaintext: str | bool
    operation: str = "Decrypt"
    # The member of the answer that has `plaintext`.
    member: str = "Plaintext"


class Ledger:
    """The writes of every cell, in the order of their requests. Only one client writes a cell at a time."""

    def __init__(self) -> None:
        self.writes: dict[Cell, list[Write]] = defaultdict(list)
        self.ciphertexts: dict[str, dict[str, Ciphertext]] = defaultdict(dict)
        self.gaps: list[Gap] = []
        # Keys that a check has found destroyed after their waiting period, by Region and key.
        self.destroyed: set[tuple[str, str]] = set()

    @contextmanager
    def excusing(self, gaps: list[Gap]) -> Iterator[None]:
        """Accepts the loss of further writes for a while."""
        lasting, self.gaps = self.gaps, self.gaps + gaps
        try:
            yield
        finally:
            self.gaps = lasting

    def keys(self, region: str) -> list[str]:
        """Returns the keys that a Region has or had."""
        return [cell.subject for cell in list(self.writes) if (cell.region, cell.name) == (region, STATE)]

    def last(self, cell: Cell) -> str:
        """Returns the value that a client has written last."""
        writes = self.writes.get(cell)
        return writes[-1].value if writes else ABSENT

    def may_be(self, cell: Cell, value: str) -> bool:
        """Returns whether a write of this value may be in force, also behind later ones with an unknown outcome."""
        return any(write and write.value == value for write in self._candidates(cell))

    def differences(self, reading: Reading) -> list[str]:
        """Returns everything in a reading that contradicts what clients were told."""
        gone = self._gone(reading)
        found = []
        for cell in self._judged(reading, gone):
            allowed = self._allowed(cell, gone)
            if reading.value(cell) not in allowed:
                history = ", ".join(self._describe(cell, write) for write in self.writes.get(cell, [])[-4:])
                found.append(
                    f"{cell.name} of {cell.subject} is {reading.value(cell)}, not {' or '.join(sorted(allowed))}"
                    f" (last writes: {history or 'none'})"
                )
        for (key, version), plaintext in reading.plaintexts.items():
            is_usable = reading.value(Cell(reading.region, key, STATE)) == ENABLED
            if plaintext != (self.ciphertexts[key][version].plaintext if is_usable else None):
                what = "does not decrypt" if is_usable else "decrypts although the key is not enabled"
                found.append(f"the ciphertext of version {version[:8]} of {key} {what}")
        return [f"{reading.region}: {difference}" for difference in found]

    def confirm(self, reading: Reading) -> None:
        """Records a reading without differences, taken while the backup folder had everything. It binds later ones."""
        gone = self._gone(reading)
        for cell in self._judged(reading, gone):
            matching = [write for write in self._candidates(cell) if write and write.value == reading.value(cell)]
            if matching:
                matching[-1].seen = reading.at
        self.destroyed |= {(reading.region, key) for key in gone if self.is_due(reading.region, key, reading.at)}

    def _judged(self, reading: Reading, gone: set[str]) -> Iterator[Cell]:
        for cell in sorted({*self.writes, *reading.cells}):
            if cell.region not in (reading.region, SHARED) or cell.subject not in reading.subjects - gone:
                continue
            state = reading.value(cell._replace(name=STATE))
            if cell.name == SCHEDULE and state == PENDING_DELETION:
                # The API reports no schedule for such a key.
                continue
            if cell.name == STATE and state == "PendingImport":
                # The API hides whether such a key is disabled.
                if cell._replace(name=MATERIAL) not in self.writes:
                    yield cell
            elif cell.name in (STATE, ALIAS, ACCESS_KEY) or state != ABSENT:
                yield cell

    def _gone(self, reading: Reading) -> set[str]:
        """Returns the missing keys that may be missing."""
        states = (Cell(reading.region, key, STATE) for key in self.keys(reading.region) if key in reading.subjects)
        missing = (cell for cell in states if reading.value(cell) == ABSENT)
        return {
            it.subject
            for it in missing
            if self.is_due(it.region, it.subject, reading.at) or None in self._candidates(it)
        }

    def is_due(self, region: str, key: str, now: float) -> bool:
        """Returns whether a waiting period of the key has ended before a client cancelled it."""
        cell = Cell(region, key, STATE)
        writes = self.writes[cell]
        return any(
            write.due <= now
            and not any(self._is_firm(cell, later) and later.answered < write.due for later in writes[place + 1 :])
            for place, write in enumerate(writes)
        )

    def _allowed(self, cell: Cell, gone: set[str]) -> set[str]:
        if cell.name == STATE and (cell.region, cell.subject) in self.destroyed:
            return {ABSENT}
        # An alias ends with its key.
        writes = self._candidates(cell)
        allowed = {write.value if write and write.value not in gone else ABSENT for write in writes}
        # Of a deletion whose date only the lost disk had, the control log knows that the key is not enabled.
        lost = (write for write in writes if write and self._is_in_gap(cell, write))
        is_kept = cell.subject.startswith("mrk-") and any(write.value == PENDING_DELETION for write in lost)
        return allowed | {DISABLED} if is_kept else allowed

    def _candidates(self, cell: Cell) -> list[Write | None]:
        """Returns the writes that may be in force, the latest first. None represents the time before the first one."""
        found: list[Write | None] = []
        for write in reversed(self.writes.get(cell, [])):
            found.append(write)
            if self._is_firm(cell, write):
                return found
        return [*found, None]

    def _is_firm(self, cell: Cell, write: Write) -> bool:
        return (write.acknowledged or write.seen > -math.inf) and not self._is_in_gap(cell, write)

    def _is_in_gap(self, cell: Cell, write: Write) -> bool:
        place = SHARED if write.shared else cell.region
        concerns = write.shared or cell.region != SHARED
        return concerns and any(
            gap.region == place and gap.since <= write.answered and max(write.sent, write.seen) <= gap.until
            for gap in self.gaps
        )

    def _describe(self, cell: Cell, write: Write) -> str:
        doubt = "" if self._is_firm(cell, write) else " on a lost disk" if write.acknowledged else " without an answer"
        return f"{write.value} at {write.answered:.1f} s{doubt}"
