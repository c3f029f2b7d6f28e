"""The result that is stored with a transaction's key.

It is JSON, in which any other type is ``{"$type": NAME, "value": …}``. Later versions of a plugin
read it, so the format must not change.
"""

import json
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from ._errors import invalid
from ._values import Rows

_MICROSECOND = timedelta(microseconds=1)
# How each type becomes a simpler value, and how it is restored.
_TYPES: dict[type, tuple[Callable[[Any], object], Callable[[Any], object]]] = {
    bytes: (bytes.hex, bytes.fromhex),
    date: (date.isoformat, date.fromisoformat),
    datetime: (datetime.isoformat, datetime.fromisoformat),
    Decimal: (str, Decimal),
    dict: (lambda mapping: list(map(list, mapping.items())), dict),
    Rows: (lambda rows: [list(rows), rows.columns, rows.changed], lambda parts: Rows(*parts)),
    set: (list, set),
    time: (time.isoformat, time.fromisoformat),
    timedelta: (lambda span: span // _MICROSECOND, lambda count: count * _MICROSECOND),
    tuple: (list, tuple),
    UUID: (str, UUID),
}
_RESTORERS = {kind.__name__: restore for kind, (_, restore) in _TYPES.items()}


def _tag(value: Any) -> object:
    # A subclass would come back as its base.
    kind = type(value)
    if value is None or kind in (bool, int, float, str):
        return value
    if kind is list:
        return [_tag(item) for item in value]
    if kind is dict and all(type(key) is str and key != "$type" for key in value):
        return {key: _tag(item) for key, item in value.items()}
    if kind not in _TYPES:
        raise TypeError(f"it contains a {kind.__name__}; return SQL values, lists, tuples or dicts")
    simplify, _ = _TYPES[kind]
    return {"$type": kind.__name__, "value": _tag(simplify(value))}


def _restore(members: dict[str, Any]) -> object:
    return _RESTORERS[members["$type"]](members["value"]) if "$type" in members else members


def dump(result: object) -> bytes:
    """The bytes to store. There are none for ``None``, which saves a statement."""
    if result is None:
        return b""
    try:
        return json.dumps(_tag(result), separators=(",", ":"), ensure_ascii=False).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise invalid(f"the transaction's result cannot be stored: {error}") from None


def load(stored: bytes) -> Any:
    """The result that was stored as these bytes."""
    try:
        return json.loads(stored, object_hook=_restore) if stored else None
    except (KeyError, TypeError, ValueError) as error:
        raise invalid(f"the key was committed, but its result cannot be read: {error}") from None
