"""The SQL guest in Python. tests/sql.rs describes the cases."""

import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

from aedile_plugin import IDLE, Plugin, Report, run, sql

db = sql.database("app")
AT = datetime(2027, 1, 15, 8, 0, 0, 123456, UTC)
EXPECTED = {
    "nothing": None,
    "flag": True,
    "least": -(2**63),
    "small": -7,
    "ratio": 0.1,
    "price": Decimal("12345678901234567890.50"),
    "label": "straße 😀",
    "bytes": b"\0\xff",
    "day": date(2027, 1, 15),
    "clock": time(8, 0, 0, 500000),
    "naive": AT.replace(tzinfo=None),
    "at": AT,
    "id": UUID(int=1),
    "document": {"a": [2**64 + 1, 0.1, Decimal("0.12345678901234567891")]},
    "list": "{1,2}",
}


def copy() -> str:
    table = db.quote("public", 'all "types"')
    [row] = db.query(f"SELECT * FROM {table}")
    assert repr(row) == repr(EXPECTED), row

    span = timedelta(microseconds=-1)
    echo = db.query("SELECT $1::timestamptz + $2::interval AS a, $3::numeric AS a", AT, span, 2**70)
    assert echo == [{"a": AT + span, "a_2": 2**70}], echo

    insert = f"INSERT INTO {table} VALUES ({db.placeholders(row)})"
    return f"copied {db.transaction(lambda tx: tx.execute(insert, *row.values()))}"


def charge() -> str:
    update = "UPDATE account SET credit = credit - $1 RETURNING credit"
    outcome = db.once("charge", lambda tx: tx.query(update, 1))
    assert outcome.value == [{"credit": Decimal("9.50")}], outcome
    return f"redundant {outcome.redundant}".lower()


def overdraw() -> str:
    update = "UPDATE account SET credit = $1"
    try:
        return str(db.transaction(lambda tx: tx.execute(update, 0) + tx.execute(update, -1)))
    except sql.Error as error:
        assert error.kind == "constraint" and not error.temporary, error
        return str(error.sqlstate)


class Maintenance(Plugin):
    def run(self, config: object) -> Report:
        text = json.loads(run.input() or "null")
        if text is None:
            return IDLE
        case = {"copy": copy, "charge": charge, "overdraw": overdraw}.get(text)
        return Report(case() if case else f"changed {db.autocommit(text).changed}", 0, 0, False)
