"""The parts of ``aedile_testing.FakeHost``, and the limits that they share with the real host."""

from collections.abc import Iterable
from typing import Any

from componentize_py_types import Err
from wit_world.imports.types import CallError, ErrorKind, HostError_InvalidArgument

PAGE = 2000
CALL_BYTES = 1 << 20
_MAX_ITEMS = 16384


def error(kind: ErrorKind, message: str) -> Err[CallError]:
    """What a failed host function raises."""
    return Err(CallError(kind, message))


def bounded(items: list[Any]) -> list[Any]:
    """The items of a command, unless there are too many."""
    if len(items) > _MAX_ITEMS:
        raise Err(HostError_InvalidArgument(f"a list can have at most {_MAX_ITEMS} items"))
    return items


def page(keys: Iterable[str], prefix: str, after: str | None, limit: int) -> list[str]:
    """One page of the keys that start with ``prefix``."""
    found = sorted(key for key in keys if key.startswith(prefix) and key > (after or ""))
    return found[: min(limit, PAGE)]


def fitting(sizes: list[int]) -> int:
    """How many items of these sizes one call returns. The first is always included."""
    total = 0
    for index, size in enumerate(sizes):
        total += size
        if total > CALL_BYTES:
            return max(index, 1)
    return len(sizes)
