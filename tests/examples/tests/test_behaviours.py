"""Runs `sdk/behaviours.json` against the fake host. Both are copied into a new Python project."""

import dataclasses
import functools
import json
import unittest
from pathlib import Path
from typing import Any

from vendor.aedile_testing import FakeHost

# isort: split
import aedile_plugin
from aedile_plugin import Err, commands, records, state, streams, types
from wit_world.imports import sql


def expand(value: dict[str, Any]) -> Any:
    return value["repeat"] * value["times"] if "repeat" in value else value


TABLE = json.loads(Path("behaviours.json").read_bytes(), object_hook=expand)


def new_record(item: dict[str, Any]) -> records.NewRecord:
    headers = [records.RecordHeader(name, text.encode()) for name, text in item.get("headers", [])]
    key = item["key"].encode() if "key" in item else None
    return records.NewRecord(key, headers, item["body"].encode())


def plain(value: Any) -> Any:
    """A result in the table's notation."""
    match value:
        case bytes():
            return value.decode()
        case list():
            return [plain(item) for item in value]
        case state.KvEntry(name, content) | records.RecordHeader(name, content):
            return [name, plain(content)]
        case aedile_plugin.bucket.BucketEntry(key, size):
            return [key, size]
        case streams.StreamUsage():
            return value.name
        case streams.StreamDescription():
            value.partitions = len(value.partitions)
        case sql.Start_Started():
            return "started"
        case sql.Start_Redundant(stored):
            return {"redundant": plain(stored)}
        case types.CallError(kind) | sql.SqlError(kind):
            return {"error": kind.name.lower().replace("_", "-")}
        case types.HostError_InvalidArgument():
            return {"error": "invalid-argument"}
        case records.AppendError_Failed(cause):
            return plain(cause)
        case records.AppendError_WrongOffset(end):
            return {"error": "wrong-offset", "end-offset": end}
    if isinstance(value, types.Answer):
        return type(value).__name__.removeprefix("Answer_").lower()
    if dataclasses.is_dataclass(value):
        return {name.replace("_", "-"): plain(field) for name, field in vars(value).items()}
    return value


def call(name: str, args: list[Any], created: dict[str, int]) -> Any:
    takes_id = name in ("records.read", "records.append", "commands.trim-stream")
    if takes_id and isinstance(args[0], str):
        stream = args[0]
        args[0] = created[stream] if stream in created else streams.describe(stream).partitions[0]
    match name:
        case "commands.put-kv" | "commands.put-kv-if-absent":
            args[0] = [commands.Put(key, text.encode()) for key, text in args[0]]
        case "bucket.put" | "sql.commit":
            args[1] = args[1].encode()
        case "records.append":
            args[2] = [new_record(item) for item in args[2]]
        case "commands.trim-stream":
            found = state.get_stream(args[0])
            args = [[commands.Trim(args[0], found.epoch if found else 0, args[1])]]
        case "streams.delete-at":
            args[1] = [streams.StreamEnd(streams.describe(args[0]).partitions[0], args[1])]
        case "streams.usage":
            args = [None, 2000]
        case "records.create":
            created[args[0]] = records.create(*args)
            return None
    interface, function = name.replace("-", "_").split(".")
    module = sql if interface == "sql" else getattr(aedile_plugin, interface)
    return getattr(module, function)(*args)


def listed_fields(actual: Any, expected: Any) -> Any:
    if isinstance(actual, dict) and isinstance(expected, dict) and expected.keys() <= actual.keys():
        return {name: listed_fields(actual[name], expected[name]) for name in expected}
    if isinstance(actual, list) and isinstance(expected, list) and len(actual) == len(expected):
        return list(map(listed_fields, actual, expected))
    return actual


class BehavioursTest(unittest.TestCase):
    def check(self, steps: list[dict[str, Any]]) -> None:
        created: dict[str, int] = {}
        for step in steps:
            try:
                result = call(step["call"], list(step["args"]), created)
            except Err as error:
                result = error.value
            actual = listed_fields(plain(result), step["returns"])
            self.assertEqual(actual, step["returns"], str(step)[:200])

    def test_every_case(self) -> None:
        self.assertTrue(TABLE["cases"])
        for case in TABLE["cases"]:
            with self.subTest(case["name"]):
                host = FakeHost(TABLE["plugin"])
                host.kv_prefixes = TABLE["kv-prefixes"]
                host.append_prefixes = TABLE["append-prefixes"]
                host.input = case.get("input")
                host.add_database("app", "sqlite")
                for record in case.get("records", []):
                    host.add_record(**record)
                for steps in case["ticks"]:
                    host.tick(functools.partial(self.check, steps))
