"""Shows the judge each kind of failure, and each outcome that it must accept."""

import unittest

from .ledger import (
    ABSENT,
    ACCESS_KEY,
    ALIAS,
    DISABLED,
    ENABLED,
    MATERIAL,
    PENDING_DELETION,
    PRESENT,
    SHARED,
    STATE,
    Cell,
    Ciphertext,
    Gap,
    Ledger,
    Reading,
    Write,
)

KEY_STATE, POLICY, GRANT, IMPORT = (Cell("eu", "key", name) for name in (STATE, "policy", "grant 1", MATERIAL))
ORDERS = Cell("eu", "alias/orders", ALIAS)
USER = Cell(SHARED, "AKIA", ACCESS_KEY)


class Judge(unittest.TestCase):
    def setUp(self):
        self.ledger = Ledger()
        self.write(KEY_STATE, ENABLED, 1)

    def write(self, cell, value, at, acknowledged=True, **more):
        self.ledger.writes[cell].append(Write(value, at, at + 0.1, acknowledged, **more))

    def reading(self, cells, at=100, plaintext=()):
        plaintexts = {("key", "v1"): plaintext[0]} if plaintext else {}
        return Reading("eu", at, {"key", "alias/orders", "AKIA"}, {KEY_STATE: ENABLED, **cells}, plaintexts)

    def accepts(self, cells, **more):
        self.assertEqual(self.ledger.differences(self.reading(cells, **more)), [])

    def reports(self, text, cells, **more):
        (difference,) = self.ledger.differences(self.reading(cells, **more))
        self.assertIn(text, difference)

    def test_a_lost_key_is_reported_once(self):
        self.write(POLICY, "first", 1)
        self.accepts({POLICY: "first"})
        self.reports("state of key is absent, not Enabled", {KEY_STATE: ABSENT})

    def test_only_an_acknowledged_write_ends_an_earlier_one(self):
        self.write(ORDERS, "key", 2)
        self.write(ORDERS, "other", 3, acknowledged=False)
        self.assertTrue(self.ledger.may_be(ORDERS, "key"))
        self.write(ORDERS, "other", 4)
        self.assertFalse(self.ledger.may_be(ORDERS, "key"))

    def test_an_undone_change(self):
        for cell, old, new in ((POLICY, "open", "strict"), (GRANT, PRESENT, ABSENT), (ORDERS, "other", "key")):
            self.setUp()
            self.write(cell, old, 2)
            self.write(cell, new, 3)
            self.accepts({cell: new})
            self.reports(f"is {old}, not {new}", {cell: old})

    def test_a_value_that_no_client_has_written(self):
        self.reports("last writes: none", {GRANT: PRESENT})

    def test_an_unknown_outcome_is_open_until_the_next_acknowledgement(self):
        self.write(KEY_STATE, DISABLED, 2, acknowledged=False)
        self.accepts({KEY_STATE: ENABLED})
        self.accepts({KEY_STATE: DISABLED})
        self.write(KEY_STATE, ENABLED, 3)
        self.reports("is Disabled", {KEY_STATE: DISABLED})

    def test_what_a_check_has_seen_stays(self):
        self.write(KEY_STATE, DISABLED, 2, acknowledged=False)
        self.ledger.confirm(self.reading({KEY_STATE: DISABLED}))
        self.reports("is Enabled", {})

    def test_a_gap_excuses_only_the_writes_of_its_time_and_region(self):
        self.write(POLICY, "before", 2)
        self.write(KEY_STATE, DISABLED, 3)
        self.write(POLICY, "during", 11)
        self.ledger.gaps.append(Gap("us", 10, 20))
        self.reports("is before", {KEY_STATE: DISABLED, POLICY: "before"})
        self.ledger.gaps.append(Gap("eu", 10, 20))
        self.accepts({KEY_STATE: DISABLED, POLICY: "before"})
        self.reports("is Enabled", {POLICY: "before"})
        self.write(POLICY, "after", 21)
        self.reports("is during", {KEY_STATE: DISABLED, POLICY: "during"})

    def test_only_a_lost_deletion_of_a_multi_region_key_may_leave_it_disabled(self):
        shared = Cell("eu", "mrk-1", STATE)
        for cell in (KEY_STATE, shared):
            self.write(cell, ENABLED, 2)
            self.write(cell, PENDING_DELETION, 11, due=500)
        reading = Reading("eu", 100, {"key", "mrk-1"}, {KEY_STATE: DISABLED, shared: DISABLED}, {})
        self.assertEqual(len(self.ledger.differences(reading)), 2)
        self.ledger.gaps.append(Gap("eu", 10, 20))
        (difference,) = self.ledger.differences(reading)
        self.assertIn("of key is Disabled", difference)

    def test_a_deletion_without_an_answer_may_leave_a_key_disabled_only_if_its_disk_was_lost(self):
        shared = Cell("eu", "mrk-1", STATE)
        self.write(shared, ENABLED, 2)
        self.write(shared, PENDING_DELETION, 11, acknowledged=False, due=500)
        reading = Reading("eu", 100, {"mrk-1"}, {shared: DISABLED}, {})
        self.assertEqual(len(self.ledger.differences(reading)), 1)
        self.ledger.gaps.append(Gap("eu", 10, 20))
        self.assertEqual(self.ledger.differences(reading), [])

    def test_a_lost_majority_may_lose_an_access_key_but_not_its_revocation(self):
        self.write(USER, PRESENT, 11, shared=True)
        self.reports("is absent", {})
        self.ledger.gaps.append(Gap(SHARED, 10, 20))
        self.accepts({})
        self.write(USER, ABSENT, 12)
        self.reports("is present", {USER: PRESENT})

    def test_a_key_is_destroyed_only_after_its_waiting_period(self):
        self.write(ORDERS, "key", 2)
        self.write(KEY_STATE, PENDING_DELETION, 3, due=50)
        self.reports("is absent", {KEY_STATE: ABSENT, ORDERS: "key"}, at=49)
        self.accepts({KEY_STATE: ABSENT})
        self.reports("alias of alias/orders is key", {KEY_STATE: ABSENT, ORDERS: "key"})

    def test_a_cancelled_deletion_destroys_nothing(self):
        self.write(KEY_STATE, PENDING_DELETION, 2, due=50)
        self.write(KEY_STATE, DISABLED, 3)
        self.reports("is absent", {KEY_STATE: ABSENT})

    def test_a_destroyed_key_stays_destroyed(self):
        self.write(KEY_STATE, PENDING_DELETION, 2, due=50)
        self.ledger.confirm(self.reading({KEY_STATE: ABSENT}))
        self.reports("is PendingDeletion, not absent", {KEY_STATE: PENDING_DELETION})

    def test_imported_material_is_neither_lost_nor_revived(self):
        self.reports("is PendingImport", {KEY_STATE: "PendingImport"})
        self.write(IMPORT, PRESENT, 2)
        self.reports("imported material of key is absent", {KEY_STATE: "PendingImport"})
        self.write(IMPORT, ABSENT, 3)
        self.accepts({KEY_STATE: "PendingImport"})
        self.reports("imported material of key is present", {IMPORT: PRESENT})

    def test_ciphertexts_decrypt_exactly_while_their_key_is_enabled(self):
        self.ledger.ciphertexts["key"]["v1"] = Ciphertext({"CiphertextBlob": "blob"}, "secret")
        self.accepts({}, plaintext=["secret"])
        self.reports("does not decrypt", {}, plaintext=[None])
        self.reports("does not decrypt", {}, plaintext=["other"])
        self.write(KEY_STATE, DISABLED, 2)
        self.reports("decrypts although", {KEY_STATE: DISABLED}, plaintext=["secret"])
