"""Iterates over the records that no earlier tick has handled."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from wit_world.exports.maintenance import Report
from wit_world.imports import job, logging

import aedile_plugin

from . import _host
from ._keys import get_json, set_json

if TYPE_CHECKING:
    from wit_world.imports.records import StreamRecord


class _Checkpoint:
    """The next offset in each partition of a stream."""

    def __init__(self, stream: str, partitions: list[int]) -> None:
        self.stream, self.partitions, self.name = stream, partitions, f"checkpoints{stream}"
        stored = get_json(self.name, {})
        if not isinstance(stored, dict) or not all(map(_is_offset, stored.values())):
            key = aedile_plugin.own_key(self.name)
            raise aedile_plugin.Reject(f"the key {key} must map stream ids to offsets")
        self.saved = {id: stored[str(id)] for id in partitions if str(id) in stored}
        self.offsets = dict(self.saved)
        self.unfinished = set(partitions)
        self.left = aedile_plugin.PAGE

    def records(self) -> Iterator["StreamRecord"]:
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
                if job.should_stop():
                    return
                yield record
                self.offsets[id] = record.offset + 1
                self.left -= 1
            if page.next_offset > offset:
                self.offsets[id] = page.next_offset
            if page.next_offset >= page.end_offset:
                self.unfinished.discard(id)


def _is_offset(value: object) -> bool:
    return type(value) is int and 0 <= value < 2**64


# The checkpoints that this tick uses, by stream name.
opened: dict[str, _Checkpoint] = {}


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
    if stream.name not in opened:
        opened[stream.name] = _Checkpoint(stream.name, list(stream.partitions))
    return opened[stream.name].records()


def save(report: Report) -> Report:
    """Store the checkpoints that have moved, and ask for another tick if records remain."""
    for checkpoint in opened.values():
        if checkpoint.offsets == checkpoint.saved:
            continue
        set_json(checkpoint.name, dict(sorted(checkpoint.offsets.items())))
        if checkpoint.unfinished:
            report = Report(report.summary, report.done, report.failed, more=True)
    return report
