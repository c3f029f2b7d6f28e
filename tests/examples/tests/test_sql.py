"""The SQL helpers on the fake host. This file is copied into a new Python project."""

import contextlib
import functools
import sys
import tempfile
import unittest
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import UUID

from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import Err, Plugin, sql
from wit_world.imports import sql as wit

VALUES = {
    "none": None,
    "flag": True,
    "least": -(2**63),
    "real": 0.1,
    "price": Decimal("-12.50"),
    "bytes": b"\0\xff",
    "day": date(2027, 1, 31),
    "time": time(23, 59, 59, 5),
    "naive": datetime.fromisoformat("2027-01-31T23:59:59.000001"),
    "aware": datetime(2027, 1, 31, tzinfo=UTC),
    "uuid": UUID(int=1),
    "json": {"$type": [2**70, 0.1, Decimal("0.12345678901234567891"), "é", None]},
}


class SqlTest(unittest.TestCase):
    def setUp(self) -> None:
        self.host = FakeHost("job")
        self.fake = self.host.add_database("app")
        self.db = sql.database("app")

    def assert_invalid(self, function: Callable[..., Any], *args: Any, **named: Any) -> None:
        with self.assertRaises(sql.Error) as raised:
            function(*args, **named)
        self.assertEqual(raised.exception.kind, "invalid-argument")

    def test_a_repeat_returns_the_same_types(self) -> None:
        def body(tx: sql.Transaction) -> Any:
            return tx.query("DELETE … RETURNING *"), {1: {timedelta(-1, 0, 1)}}

        self.fake.answer("DELETE", [VALUES], changed=1)
        for redundant in (False, True):
            outcome = self.host.tick(lambda: self.db.once("key", body))
            self.assertEqual(repr(outcome.value), repr(([VALUES], {1: {timedelta(-1, 0, 1)}})))
            self.assertEqual((outcome.redundant, outcome.value[0].changed), (redundant, 1))
        self.assertEqual(len(self.fake.committed), 1)

    def test_every_kind_of_failure_rolls_back(self) -> None:
        def body(then: Callable[[sql.Transaction], Any], tx: sql.Transaction) -> Any:
            tx.execute("UPDATE")
            with contextlib.suppress(sql.Error):
                return then(tx)

        self.fake.fail("INSERT", "constraint")
        for then, error in [
            (lambda _tx: 1 / 0, ZeroDivisionError),
            (lambda tx: tx.execute("INSERT"), sql.Error),
            (lambda tx: tx.execute("DELETE", object()), sql.Error),
            (lambda _tx: self.db.transaction(print), sql.Error),
            (lambda _tx: object(), sql.Error),
            (lambda _tx: "x" * 20_000, sql.Error),
        ]:
            self.assertRaises(error, self.db.once, "key", functools.partial(body, then))
        self.assert_invalid(self.db.transaction, lambda tx: (yield tx.execute("UPDATE")))
        self.assertEqual((len(self.fake.statements), self.fake.committed), (7, []))
        self.db.transaction(lambda _tx: None, once="key")
        self.assertEqual(self.fake.keys, {"key": b""})

    def test_a_missing_key_is_not_taken_for_none(self) -> None:
        for key in (None, "", 7):
            self.assert_invalid(self.db.transaction, self.fail, once=key)

    def test_an_ended_transaction_cannot_join_the_next(self) -> None:
        ended = self.db.transaction(lambda tx: tx)
        self.assert_invalid(self.db.transaction, lambda _tx: ended.execute("UPDATE"))
        self.assertEqual(self.fake.statements, [])

    def test_a_transaction_reads_without_the_grant_to_query(self) -> None:
        self.fake.answer("SELECT", [{"id": 1}])
        with patch.dict(vars(wit)):
            del wit.query
            self.assertEqual(self.db.transaction(lambda tx: tx.query("SELECT")), [{"id": 1}])

    def test_no_field_is_lost(self) -> None:
        columns = [wit.Column(name, "") for name in ("a", "a", "a_2")]
        fields = [wit.Value_Date("0000-01-01"), wit.Value_Time("00:00:00.0000001"), wit.Value_Null()]
        self.host.functions["sql.query"] = lambda *_args: wit.ResultSet(columns, [fields], 0)
        expected = {"a": "0000-01-01", "a_3": "00:00:00.0000001", "a_2": None}
        self.assertEqual(self.db.query("SELECT"), [expected])

    def test_doubtful_parameters_are_refused(self) -> None:
        self.fake.dialect = "mysql"
        for value in ((1, 2), "\ud800", [float("nan")], timedelta(1), time(tzinfo=UTC)):
            self.assert_invalid(self.db.query, "SELECT", value)

    def test_names_and_lists_follow_the_dialect(self) -> None:
        for dialect, name, marks in [
            ("postgres", '"a.b"."c""`"', "$2, $3"),
            ("mysql", '`a.b`.`c"```', "?, ?"),
        ]:
            self.fake.dialect = dialect
            self.assertEqual(self.db.quote("a.b", 'c"`'), name)
            self.assertEqual(self.db.placeholders([7, 8], first=2), marks)
        self.assert_invalid(self.db.quote, "a", "")
        self.assert_invalid(self.db.quote, "a\0")
        self.assert_invalid(self.db.placeholders, [])

    def test_only_a_temporary_error_is_retried(self) -> None:
        class Job(Plugin):
            def run(self, config: Any) -> Any:
                sql.database("app").autocommit("VACUUM")

        for kind, failure in [("conflict", "Failure_Retry"), ("statement", "Failure_Reject")]:
            self.fake.fail("VACUUM", kind)
            try:
                self.fail(Job().tick())
            except Err as error:
                self.assertEqual(type(error.value).__name__, failure)

    def test_a_project_can_have_its_own_package_named_sql(self) -> None:
        as_in_the_build = patch.object(sys, "path", ["vendor/aedile_plugin", *sys.path])
        with as_in_the_build, tempfile.TemporaryDirectory() as folder:
            from development import split

            Path(folder, "sql").mkdir()
            Path(folder, "sql/queries.py").touch()
            Path(folder, "plugin.py").write_text("from sql import queries", encoding="utf-8")
            files, _ = split(Path(folder, "plugin.py"))
        self.assertIn("sql/queries.py", files)
