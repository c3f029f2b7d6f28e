"""Iterates over the records that no earlier tick has handled."""

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from wit_world.exports.maintenance import Report
from wit_world.imports import job, logging

import aedile_plugin

from . import _host
from ._keys import get_json, set_json

if TYPE_CHECKING:
    from wit_world.imports.records import StreamRecord

_Value = TypeVar("_Value")


class _Checkpoint:
    """The next offset in each partition of a stream, and the author's value."""

    def __init__(self, stream: str, partitions: list[int]) -> None:
        self.stream, self.partitions, self.name = stream, partitions, f"checkpoints{stream}"
        self.value: Any = None
        # The value's JSON when the tick began, if there is a value.
        self.original: str | None = None
        # Whether a record has been returned, but does not count as handled yet.
        self.in_record = False
        stored = get_json(self.name, {})
        if isinstance(stored, dict) and "value" in stored:
            self.carry(stored["value"])
            stored = stored.get("offsets")
        if not isinstance(stored, dict) or not all(map(_is_offset, stored.values())):
            key = aedile_plugin.own_key(self.name)
            raise aedile_plugin.Reject(f"the key {key} must map stream ids to offsets")
        # A name that is missing now may come back with the same streams.
        kept = partitions or map(int, stored)
        self.saved = {id: stored[str(id)] for id in kept if str(id) in stored}
        self.offsets = dict(self.saved)
        self.unfinished = set(partitions)
        self.left = aedile_plugin.PAGE

    def carry(self, value: object) -> None:
        """Start with this value, unless there already is one."""
        if self.original is None:
            # Decoding it gives the first tick the same types as later ones.
            self.original = json.dumps(value)
            self.value = json.loads(self.original)

    def needs_saving(self) -> bool:
        if self.original is None or json.dumps(self.value) == self.original:
            return self.offsets != self.saved
        if self.in_record:
            # The value may or may not include that record, so saving could miscount it.
            problem = f"the loop over {self.stream} was left early and its value has changed"
            raise aedile_plugin.Reject(f"{problem}; call stop() and let the loop end")
        if not _has_text_keys(self.value):
            raise aedile_plugin.Reject(f"the keys in the value for {self.stream} must be strings")
        return True

    def save(self) -> None:
        offsets = dict(sorted(self.offsets.items()))
        stored = offsets if self.original is None else {"offsets": offsets, "value": self.value}
        set_json(self.name, stored)

    def records(self) -> Iterator["StreamRecord"]:
        if not self.partitions:
            return
        # The first partition varies, so that a busy one cannot starve the others.
        first = job.seed() % len(self.partitions)
        for id in self.partitions[first:] + self.partitions[:first]:
            if self.left <= 0 or job.should_stop():
                return
            offset = self.offsets.get(id, 0)
            page = _host.function("records", "read")(id, offset, self.left)
            if id in self.offsets and page.start_offset > offset:
                lost = f"offsets {offset} to {page.start_offset - 1} of {self.stream}"
                logging.log(logging.Level.WARN, f"{lost} were trimmed before they were read")
            for record in page.items:
                if self.left <= 0 or job.should_stop():
                    return
                self.in_record = True
                yield record
                self.in_record = False
                self.offsets[id] = record.offset + 1
                self.left -= 1
            if page.next_offset > offset:
                self.offsets[id] = page.next_offset
            if page.next_offset >= page.end_offset:
                self.unfinished.discard(id)


def _is_offset(value: object) -> bool:
    return type(value) is int and 0 <= value < 2**64


def _has_text_keys(value: object) -> bool:
    """JSON turns the key 1 into "1", so the next tick would start that entry again."""
    if isinstance(value, dict):
        return all(isinstance(key, str) and _has_text_keys(item) for key, item in value.items())
    return not isinstance(value, (list, tuple)) or all(map(_has_text_keys, value))


class NewRecordsWith(Iterator["StreamRecord"], Generic[_Value]):
    """The result of ``new_records_with``."""

    def __init__(self, checkpoint: _Checkpoint) -> None:
        self._checkpoint, self._records = checkpoint, checkpoint.records()

    def __next__(self) -> "StreamRecord":
        return next(self._records)

    @property
    def value(self) -> _Value:
        """What is saved with the checkpoint. Assign it, or change it in place."""
        return cast(_Value, self._checkpoint.value)

    @value.setter
    def value(self, value: _Value) -> None:
        self._checkpoint.value = value

    def stop(self) -> None:
        """End the loop after the current record."""
        self._checkpoint.left = 0


# The checkpoints that this tick uses, by stream name.
opened: dict[str, _Checkpoint] = {}


def _open(stream: str, partitions: list[int]) -> _Checkpoint:
    if stream not in opened:
        opened[stream] = _Checkpoint(stream, partitions)
    return opened[stream]


def new_records(name: str) -> Iterator["StreamRecord"]:
    """Up to 2,000 records of a stream that no earlier tick has handled.

    A record counts as handled once the next is asked for. The checkpoint is saved after ``run``
    returns, so a failed tick gets its records again. Another tick follows if more are waiting.
    A missing stream has no records.

    Needs the grants ``state``, ``commands.put-kv``, ``streams.describe`` and ``records.read``.
    """
    stream = _host.function("streams", "describe")(name)
    if stream is None:
        return iter(())
    return _open(stream.name, list(stream.partitions)).records()


def new_records_with(name: str, initial: _Value) -> NewRecordsWith[_Value]:
    """Like ``new_records``, with a JSON ``value`` that reflects each record exactly once.

    The value is saved in the same write as the checkpoint. It starts as ``initial``, and outlives
    the stream. To end the loop early, call ``stop``: a tick that changes the value and leaves the
    loop in another way, such as ``break``, is rejected.
    """
    stream = _host.function("streams", "describe")(name)
    if stream is None:
        checkpoint = _open("/" + name.removeprefix("/"), [])
    else:
        checkpoint = _open(stream.name, list(stream.partitions))
    checkpoint.carry(initial)
    return NewRecordsWith(checkpoint)


def save(report: Report) -> Report:
    """Store the checkpoints that have changed, and ask for another tick if records remain."""
    for checkpoint in [it for it in opened.values() if it.needs_saving()]:
        checkpoint.save()
        if checkpoint.unfinished and checkpoint.offsets != checkpoint.saved:
            report = Report(report.summary, report.done, report.failed, more=True)
    return report
