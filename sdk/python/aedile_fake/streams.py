"""Streams and records. Names come from the tick's view, and records from the latest state."""

import copy
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from componentize_py_types import Err
from wit_world.imports import commands, records, state, streams, types
from wit_world.imports.types import ErrorKind

from . import CALL_BYTES, PAGE, bounded, error, fitting

if TYPE_CHECKING:
    from aedile_testing import FakeHost

_BATCH_RECORDS = 10_000
_BATCH_BYTES = 4 << 20
_NAME = re.compile(r"(/(?!\.\.?(/|$))[-\w.~:@=+,]+)+", re.ASCII)
_NAME_BYTES = 250


@dataclass
class Partition:
    """The records of one stream id. Raise ``start_offset`` to trim them."""

    name: str
    items: list[records.StreamRecord] = field(default_factory=list)
    start_offset: int = 0

    def add(self, record: records.NewRecord, timestamp: int) -> None:
        """Append a record."""
        offset, headers = len(self.items), copy.deepcopy(record.headers)
        self.items.append(records.StreamRecord(offset, timestamp, record.key, headers, record.body))


def canonical(name: str) -> str:
    """A name with its leading slash, which a plugin may omit."""
    return "/" + name.removeprefix("/")


def _size(record: records.NewRecord | records.StreamRecord) -> int:
    parts = [record.key, record.body]
    for header in record.headers:
        parts += [header.name.encode(), header.value]
    # Like the real bindings, `memoryview` refuses a string.
    return sum(len(memoryview(part)) for part in parts if part is not None)


def _check_batch(items: list[records.NewRecord]) -> None:
    sizes = [_size(item) for item in items]
    if not items:
        raise error(ErrorKind.INVALID_ARGUMENT, "an append needs at least one record")
    if len(items) > _BATCH_RECORDS or sum(sizes) > _BATCH_BYTES or max(sizes) > CALL_BYTES:
        message = "an append can have 10,000 records and 4 MiB, and a record 1 MiB"
        raise error(ErrorKind.LIMIT_EXCEEDED, message)


def record_functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The host functions for records, by name."""

    def partition(id: int) -> Partition:
        if id not in host.partitions:
            raise error(ErrorKind.NOT_FOUND, f"there is no stream {id}")
        return host.partitions[id]

    def check_granted(name: str) -> None:
        if name.startswith("/_"):
            raise error(ErrorKind.DENIED, f"{name} is reserved for PicoMQ's internal streams")
        if not name.startswith(tuple(map(canonical, host.append_prefixes))):
            raise error(ErrorKind.DENIED, f"{name} is outside the prefixes of records.append")

    def read(id: int, offset: int, limit: int) -> records.RecordPage:
        found = partition(id)
        start, end = max(offset, found.start_offset), len(found.items)
        if offset > end:
            raise error(ErrorKind.INVALID_ARGUMENT, f"{found.name} ends at offset {end}")
        items = found.items[start : start + min(limit, PAGE)]
        items = copy.deepcopy(items[: fitting([_size(item) for item in items])])
        return records.RecordPage(items, start + len(items), found.start_offset, end)

    def create(name: str, content_type: str) -> int:
        name = canonical(name)
        check_granted(name)
        if "/" not in content_type or not re.fullmatch("[ -~]{1,255}", content_type):
            raise error(ErrorKind.INVALID_ARGUMENT, f"{content_type!r} is not a content type")
        valid = len(name) <= _NAME_BYTES and _NAME.fullmatch(name)
        if not valid and name not in host.streams:
            raise error(ErrorKind.INVALID_ARGUMENT, f"{name!r} is not a stream name")
        return host.add_stream(name, content_type).partitions[0]

    def append(id: int, offset: int, items: list[records.NewRecord]) -> int:
        try:
            _check_batch(items)
            found = partition(id)
            check_granted(found.name)
            if host.streams[found.name].sealed:
                raise error(ErrorKind.DENIED, f"{found.name} is sealed")
        except Err as refused:
            raise Err(records.AppendError_Failed(refused.value)) from None
        if offset != len(found.items):
            raise Err(records.AppendError_WrongOffset(len(found.items)))
        for item in items:
            found.add(item, host.now)
        return len(found.items)

    return {"records.read": read, "records.create": create, "records.append": append}


def stream_functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The host functions for streams, by name. Every record counts as committed."""

    def paged(item: Callable[[int], Any]) -> Callable[[int | None, int], list[Any]]:
        def page(after: int | None, limit: int) -> list[Any]:
            ids = [id for id in host.view.partitions if after is None or id > after]
            return [item(id) for id in ids[: min(limit, PAGE)]]

        return page

    def usage(id: int) -> streams.StreamUsage:
        found = host.view.partitions[id]
        size, objects = sum(map(_size, found.items)), min(len(found.items), 1)
        last = max((item.timestamp for item in found.items), default=None)
        return streams.StreamUsage(id, found.name, size, 0, objects, False, last)

    def readable(id: int) -> streams.ReadableStream:
        found = host.view.partitions[id]
        return streams.ReadableStream(usage(id), sum(map(_size, found.items[found.start_offset :])))

    def get_stream(id: int) -> state.Stream | None:
        found = host.view.partitions.get(id)
        return state.Stream(id, 0, found.start_offset, len(found.items), True, 1) if found else None

    def ends_of(partitions: dict[int, Partition], name: str) -> list[streams.StreamEnd]:
        named = (id for id in partitions if partitions[id].name == canonical(name))
        return [streams.StreamEnd(id, len(partitions[id].items)) for id in named]

    def delete_at(name: str, ends: list[streams.StreamEnd]) -> types.Answer:
        name = canonical(name)
        if name not in host.streams:
            return types.Answer_Redundant()
        if sorted(ends, key=lambda end: end.id) != ends_of(host.partitions, name):
            return types.Answer_Rejected(f"{name} has records that the plugin has not seen")
        for id in host.streams.pop(name).partitions:
            del host.partitions[id]
        return types.Answer_Applied()

    def delete(names: list[str]) -> list[types.Answer]:
        return [delete_at(name, ends_of(host.view.partitions, name)) for name in names]

    def trim(request: commands.Trim) -> types.Answer:
        host.commands += 1
        found, offset = host.partitions.get(request.id), request.start_offset
        if found is None or request.epoch != 0:
            return types.Answer_Rejected(f"no stream {request.id} is at epoch {request.epoch}")
        if not found.start_offset <= offset <= len(found.items):
            return types.Answer_Rejected(f"offset {offset} is outside stream {request.id}")
        if offset == found.start_offset:
            return types.Answer_Redundant()
        found.start_offset = offset
        return types.Answer_Applied()

    return {
        "commands.trim_stream": lambda trims: [trim(request) for request in bounded(trims)],
        "state.streams": paged(get_stream),
        "state.get_stream": get_stream,
        "streams.usage": paged(usage),
        "streams.readable": paged(readable),
        "streams.describe": lambda name: copy.deepcopy(host.view.streams.get(canonical(name))),
        "streams.delete": delete,
        "streams.delete_at": delete_at,
    }
