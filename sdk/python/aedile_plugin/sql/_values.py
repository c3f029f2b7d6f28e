"""Converts between Python's values and those of the ``sql`` interface."""

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from wit_world.imports import sql as wit

from ._errors import invalid

Row = dict[str, Any]

_SURROGATE = re.compile("[\ud800-\udfff]")
_NANOSECONDS = re.compile(r"\.\d{7}")


class Rows(list[Row]):
    """A result. A repeated column name gets a number, as in ``id`` and ``id_2``."""

    def __init__(
        self, rows: Iterable[Row] = (), columns: Iterable[str] = (), changed: int = 0
    ) -> None:
        super().__init__(rows)
        self.columns = list(columns)
        self.changed = changed


@dataclass(frozen=True)
class Json:
    """Passes any value as JSON. A ``dict`` or ``list`` does not need it."""

    value: object


def text(value: object, what: str) -> str:
    """A string for the bindings, which trap on anything else."""
    if not isinstance(value, str):
        raise invalid(f"{what} must be a string, not {type(value).__name__}")
    if not value.isascii() and _SURROGATE.search(value):
        raise invalid(f"{what} is not valid Unicode")
    return value


def encode_all(parameters: Iterable[object], dialect: Callable[[], str]) -> list[wit.Value]:
    """The values for a statement's parameters."""
    values = []
    for position, parameter in enumerate(parameters, 1):
        try:
            values.append(_encode(parameter, dialect))
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise invalid(f"parameter {position}: {error}") from None
    return values


def _encode(value: object, dialect: Callable[[], str]) -> wit.Value:
    match value:
        case None:
            return wit.Value_Null()
        case bool():
            return wit.Value_Boolean(value)
        case int() if -(2**63) <= value < 2**63:
            return wit.Value_Integer(int(value))
        case str():
            return wit.Value_Text(text(value, "a parameter"))
        case int() | Decimal():
            return wit.Value_Decimal(f"{Decimal(value):f}")
        case float():
            return wit.Value_Real(value)
        case bytes() | bytearray() | memoryview():
            return wit.Value_Bytes(bytes(value))
        case datetime() if value.utcoffset() is None:
            return wit.Value_DateTime(value.isoformat())
        case datetime():
            return wit.Value_Instant(value.astimezone(UTC).isoformat())
        case date():
            return wit.Value_Date(value.isoformat())
        case time() if value.tzinfo is None:
            return wit.Value_Time(value.isoformat())
        case UUID():
            return wit.Value_Text(str(value))
        case dict() | list() | Json():
            return wit.Value_Json(text(_dump_json(value), "a parameter"))
        case timedelta() if dialect() == "postgres":
            seconds = f"{value.seconds}.{value.microseconds:06}"
            return wit.Value_Text(f"{value.days} days +{seconds} seconds")
        case timedelta():
            # The others would take the text for a number, and compute a wrong time.
            raise TypeError("only PostgreSQL has intervals; pass a datetime")
        case time():
            raise TypeError("pass a time of day with a zone as text")
        case tuple() | set():
            raise TypeError("pass each value as an argument of its own, as in *values")
    raise TypeError(f"{type(value).__name__} has no SQL type")


def _dump_json(value: object) -> str:
    """Like ``json.dumps``, but write a ``Decimal`` as an exact number."""
    match value:
        case Json():
            return _dump_json(value.value)
        case Decimal() if value.is_finite():
            return str(value)
        case list() | tuple():
            return f"[{','.join(map(_dump_json, value))}]"
        case dict() if all(isinstance(key, str) for key in value):
            members = (f"{_dump_json(key)}:{_dump_json(item)}" for key, item in value.items())
            return f"{{{','.join(members)}}}"
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)


def _json_fraction(digits: str) -> float | Decimal:
    rounded, exact = float(digits), Decimal(digits)
    return rounded if Decimal(repr(rounded)) == exact else exact


def _to_microseconds(parse: Callable[[str], object]) -> Callable[[str], object]:
    return lambda written: written if _NANOSECONDS.search(written) else parse(written)


_PARSERS: dict[type, Callable[[str], object]] = {
    wit.Value_Decimal: Decimal,
    wit.Value_Date: date.fromisoformat,
    wit.Value_Time: _to_microseconds(time.fromisoformat),
    wit.Value_DateTime: _to_microseconds(datetime.fromisoformat),
    wit.Value_Instant: _to_microseconds(datetime.fromisoformat),
    wit.Value_Json: json.JSONDecoder(parse_float=_json_fraction).decode,
}


def _uuid(written: str) -> UUID | str:
    # SQLite keeps other spellings, which would no longer match their row when passed back.
    parsed = UUID(written)
    return parsed if str(parsed) == written else written


def decode(value: wit.Value, type_name: str = "") -> Any:
    """A field. One that its Python type cannot hold, such as a date in the year 0, stays text."""
    content: Any = getattr(value, "value", None)
    is_uuid = type_name == "uuid" and isinstance(value, wit.Value_Text)
    parse = _uuid if is_uuid else _PARSERS.get(type(value))
    try:
        return parse(content) if parse else content
    except ValueError:
        return content


def _distinct(names: list[str]) -> list[str]:
    distinct: list[str] = []
    for name in names:
        candidate, number = name, 1
        while candidate in distinct or (number > 1 and candidate in names):
            number += 1
            candidate = f"{name}_{number}"
        distinct.append(candidate)
    return distinct


def rows(result: wit.ResultSet) -> Rows:
    """A result's rows, by column name."""
    names = _distinct([column.name for column in result.columns])
    types = [column.type_name for column in result.columns]
    named = (dict(zip(names, map(decode, row, types), strict=True)) for row in result.rows)
    return Rows(named, names, result.changed)
