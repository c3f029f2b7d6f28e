"""JSON keys and `new_records`. This file is copied into a new Python project."""

import unittest
from collections.abc import Callable
from typing import Any

from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import (
    IDLE,
    Err,
    Plugin,
    Report,
    Retry,
    get_json,
    new_records,
    new_records_with,
    records,
    set_json,
    streams,
    types,
)

CHECKPOINT = "aedile/kv/job/checkpoints/in"


class Job(Plugin):
    def __init__(self, body: Callable[[], Any]) -> None:
        self.body = body

    def run(self, config: Any) -> Report:
        self.result = self.body()
        return IDLE


def consume() -> tuple[list[int], bool]:
    job = Job(lambda: [int(record.body) for record in new_records("/in")])
    more = job.tick().more
    return job.result, more


def count(leave: str = "") -> int:
    """Count the new records, and leave the loop in the given way."""
    found = new_records_with("in", {"count": 0})
    for _ in found:
        found.value["count"] += 1
        match leave:
            case "stop":
                found.stop()
            case "break":
                break
            case "fail":
                raise Retry("later")
    return found.value["count"]


def total(leave: str = "") -> tuple[int, bool]:
    job = Job(lambda: count(leave))
    more = job.tick().more
    return job.result, more


class HelpersTest(unittest.TestCase):
    def setUp(self) -> None:
        self.host = FakeHost("job")

    def add(self, *bodies: int, partition: int = 0) -> None:
        for body in bodies:
            self.host.add_record("/in", body, partition=partition)

    def assert_fails(self, body: Callable[[], Any], pattern: str) -> None:
        with self.assertRaises(Err) as raised:
            Job(body).tick()
        self.assertRegex(repr(raised.exception.value), pattern)

    def test_five_increments_in_a_tick_add_one(self) -> None:
        job = Job(lambda: [set_json("total", get_json("total", 0) + 1) for _ in range(5)])
        job.tick()
        job.run(None)
        self.assertEqual(self.host.kv["aedile/kv/job/total"], b"2")

    def test_every_partition_is_read_once(self) -> None:
        self.assertEqual(consume(), ([], False))
        self.host.add_stream("/in", partitions=2)
        self.add(*range(1500), partition=1)
        self.add(*range(1500, 2500))
        self.assertEqual(consume(), (list(range(2000)), True))
        self.assertEqual(consume(), (list(range(2000, 2500)), False))
        self.assertEqual(consume(), ([], False))
        self.assertEqual(self.host.kv[CHECKPOINT], b'{"0":1000,"1":1500}')
        self.assertEqual(self.host.commands, 2)

    def test_unhandled_records_are_repeated(self) -> None:
        def fail() -> None:
            list(new_records("/in"))
            raise Retry("later")

        self.add(1, 2, 3)
        self.assert_fails(fail, "later")
        Job(lambda: any(record.body == b"2" for record in new_records("/in"))).tick()
        self.assertEqual(consume(), ([2, 3], False))

    def test_trimmed_and_recreated_streams(self) -> None:
        self.add(1)
        consume()
        self.add(2, 3)
        self.host.partitions[0].start_offset = 2
        self.assertEqual(consume(), ([3], False))
        self.assertIn("offsets 1 to 1 of /in were trimmed", self.host.log[0])
        streams.delete(["/in"])
        self.add(4)
        self.assertEqual(consume(), ([4], False))
        self.assertEqual(self.host.kv[CHECKPOINT], b'{"1":1}')

    def test_a_value_joins_an_existing_checkpoint_and_outlives_the_stream(self) -> None:
        self.assertEqual(total(), (0, False))
        self.add(1)
        consume()
        self.add(2, 3)
        self.assertEqual([total(), total()], [(2, False)] * 2)
        self.assertEqual(self.host.commands, 2)
        self.add(4)
        consume()
        self.assertEqual(self.host.kv[CHECKPOINT], b'{"offsets":{"0":4},"value":{"count":2}}')
        streams.delete(["/in"])
        self.assertEqual(total(), (2, False))
        Job(lambda: setattr(new_records_with("/in", {}), "value", {"count": 10})).tick()
        self.add(5)
        self.assertEqual(total(), (11, False))

    def test_a_value_stays_exact_however_the_loop_ends(self) -> None:
        self.add(1, 2, 3)
        self.assertEqual(total("stop"), (1, True))
        self.assert_fails(lambda: count("break"), "Reject.*left early")
        self.assert_fails(lambda: count("fail"), "Retry")
        self.assert_fails(lambda: new_records_with("/in", {}).value.update({1: 1}), "strings")
        self.assertEqual(total(), (3, False))

    def test_errors_become_failures(self) -> None:
        self.add(1)
        for damaged in (b"{", b"[]", b"null", b'{"0":-1}', b'{"value":1}'):
            self.host.kv[CHECKPOINT] = damaged
            self.assert_fails(lambda: list(new_records("/in")), f"Reject.*{CHECKPOINT}")
        item = records.NewRecord(None, [], b"")
        self.assert_fails(lambda: records.append(0, 0, [item]), "Retry.*ends at offset 1")
        self.assert_fails(lambda: records.append(0, 1, []), "Reject.*at least one")
        self.host.functions["commands.put_kv"] = lambda _: [types.Answer_Unknown()]
        self.assert_fails(lambda: set_json("a", 1), "Retry.*unknown")
