"""Runs the plugin natively, against the SDK's fake host."""

import json
import unittest
from datetime import UTC, datetime
from decimal import Decimal
from unittest.mock import Mock

from aedile_testing import FakeHost

# isort: split
from aedile_plugin import Reject, Retry, sql
from plugin import Maintenance

CONFIG = {"database": "app", "table": "events", "column": "at", "days": 90}


def row(key: int | None, **other: object) -> sql.Row:
    return {"id": key, "at": datetime(2020, 1, 1, tzinfo=UTC), "total": Decimal("1.50"), **other}


class ArchiveTest(unittest.TestCase):
    def setUp(self) -> None:
        self.host = FakeHost("row-archive", CONFIG)
        self.db = self.host.add_database("app")

    def tick(self, read: list[sql.Row], locked: list[sql.Row]) -> None:
        self.db.answer("LIMIT", read)
        self.db.answer("FOR UPDATE", locked)
        plugin = Maintenance()
        plugin.run(plugin.configure(json.dumps(CONFIG)))

    def archived(self) -> list[list[int]]:
        files = self.host.files.values()
        return [[json.loads(line)["id"] for line in file.splitlines()] for file in files]

    def deleted(self) -> list[int]:
        return [key for text, keys in self.db.committed if "DELETE" in text for key in keys]

    def test_a_row_that_changed_after_it_was_archived_stays(self) -> None:
        self.tick([row(1), row(2)], locked=[row(1), row(2, total=Decimal(2))])
        self.assertEqual((self.archived(), self.deleted()), ([[1, 2]], [1]))

    def test_nothing_is_deleted_without_its_file(self) -> None:
        self.host.functions["bucket.put"] = Mock(side_effect=Retry("the store is down"))
        self.assertRaises(Retry, self.tick, [row(1)], [row(1)])
        self.assertEqual(self.deleted(), [])

    def test_a_repeat_writes_the_same_file(self) -> None:
        self.db.fail("COMMIT", "unavailable")
        self.assertRaises(sql.Error, self.tick, [row(1)], [row(1)])
        self.tick([row(1)], [row(1)])
        self.assertEqual((self.archived(), self.deleted()), ([[1]], [1]))

    def test_a_former_leader_cannot_replace_a_file(self) -> None:
        self.tick([row(1), row(2), row(3)], [row(1), row(2), row(3)])
        self.tick([row(1), row(3)], locked=[])
        self.assertEqual((self.archived(), self.deleted()), ([[1, 2, 3], [1, 3]], [1, 2, 3]))

    def test_rows_that_do_not_fit_the_file_stay(self) -> None:
        rows = [row(key, body=bytes(100_000)) for key in (1, 2, 3)]
        self.tick(rows, rows)
        self.assertEqual((self.archived(), self.deleted()), ([[1, 2]], [1, 2]))

    def test_unsuitable_columns_delete_nothing(self) -> None:
        self.db.answer("DELETE", changed=2)
        for rows in ([row(1)], [row(1), row(1)], [row(None)], [row(1, at=1_800_000_000)]):
            self.assertRaises(Reject, self.tick, rows, rows)
        self.assertEqual(self.deleted(), [])
