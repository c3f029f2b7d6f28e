"""A fake host for a plugin's tests. Import it before the plugin. Needs Python 3.11."""

import copy
import functools
import importlib
import inspect
import itertools
import json
import pkgutil
import random
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NoReturn, TypeVar

sys.path[:0] = [str(Path(__file__).parent / folder) for folder in (".", "bindings")]

from aedile_fake import cluster, files, keys, outbound, streams
from aedile_fake.streams import Partition, canonical
from wit_world.imports.health import Condition, JobHealth
from wit_world.imports.records import NewRecord, RecordHeader, StreamRecord
from wit_world.imports.run import AttemptInfo, Info, RunTotals, Trigger
from wit_world.imports.streams import StreamDescription

_Result = TypeVar("_Result")
_current: "FakeHost | None" = None
_imports: Any = importlib.import_module("wit_world.imports")
_functions: dict[str, Callable[..., Any]] = {}


def _forward(name: str) -> Callable[..., Any]:
    def call(*args: Any, **named: Any) -> Any:
        if name not in _functions:
            raise NotImplementedError(f"the fake host has no {name}; add it to host.functions")
        return _functions[name](*args, **named)

    return call


def _raise(error: BaseException) -> NoReturn:
    raise error


for _info in pkgutil.iter_modules(_imports.__path__):
    _module = importlib.import_module(f"wit_world.imports.{_info.name}")
    for _name, _function in inspect.getmembers(_module, inspect.isfunction):
        if _function.__module__ == _module.__name__:
            setattr(_module, _name, _forward(f"{_info.name}.{_name}"))

# It imports the SDK, which must find the functions already replaced.
from aedile_fake import databases

# In a real host, an unexpected exception ends the interpreter.
vars(importlib.import_module("aedile_plugin._runtime")).update(
    crash=_raise, connect_output=lambda: None
)


def _as_tick(function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def call(*args: Any, **named: Any) -> Any:
        body = functools.partial(function, *args, **named)
        return _current.tick(body) if _current else body()

    return call


def _wrap_entry_points(plugin: Any) -> None:
    _sdk._coroutines.refuse_async(plugin)
    for name in ("tick", "run"):
        if inspect.isfunction(vars(plugin).get(name)):
            setattr(plugin, name, _as_tick(vars(plugin)[name]))


_sdk: Any = importlib.import_module("aedile_plugin")
_wrap_entry_points(_sdk.Plugin)
_sdk.Plugin.__init_subclass__ = classmethod(_wrap_entry_points)


def _encode(value: Any) -> bytes | None:
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


@dataclass
class _View:
    kv: dict[str, bytes]
    streams: dict[str, StreamDescription]
    partitions: dict[int, Partition]


class FakeHost:
    """Serves the host functions until the next one is created.

    ``functions`` has them by name, such as ``http.send``. Add those that your plugin needs.
    ``kv``, ``files``, ``streams`` and ``partitions`` hold the latest state. Narrow ``kv_prefixes``
    and ``append_prefixes`` to what the operator grants. Every tick belongs to ``current_run``:
    change its ``id`` to start another.
    """

    def __init__(self, name: str, config: dict[str, Any] | None = None) -> None:
        global _current
        _current = self
        self.name = name
        self.now = 1_800_000_000_000
        self.kv: dict[str, bytes] = {}
        self.files: dict[str, bytes] = {}
        self.streams: dict[str, StreamDescription] = {}
        self.partitions: dict[int, Partition] = {}
        self.databases: dict[str, databases.FakeDatabase] = {}
        self.secrets: dict[str, str] = {}
        self.jobs: dict[str, JobHealth] = {}
        self.kv_prefixes = [""]
        self.append_prefixes = ["/"]
        self._ids = itertools.count()
        self._view: _View | None = None
        self.metrics: dict[str, float] = {}
        self.log: list[str] = []
        self.commands = 0
        self.input: str | None = None
        self.current_run = Info("dry-run", Trigger.SCHEDULE, self.now)
        self.current_attempt = AttemptInfo(
            is_idempotent=False, retry=None, has_earlier_effects=False, has_sent=False, is_stopping=False
        )
        self.run_totals = RunTotals(done=0, failed=0, changed_rows=0, at_least=False)
        self.paused: str | None = None
        self.functions = _functions
        _functions.clear()
        _functions.update(
            {
                "job.plugin": lambda: name,
                "job.config": lambda: json.dumps(config or {}),
                "job.node": lambda: "test",
                "job.epoch": lambda: 1,
                "job.now": lambda: self.now,
                "job.seed": lambda: 1,
                "job.random": functools.partial(random.Random(1).getrandbits, 64),
                "job.should_stop": lambda: False,
                "job.cpu_left_ms": lambda: 5000,
                "job.wall_left_ms": lambda: 60_000,
                "run.input": lambda: self.input,
                "run.current": lambda: replace(self.current_run),
                "run.current_trigger": lambda: self.current_run.trigger,
                "run.attempt": lambda: replace(self.current_attempt),
                "run.totals": lambda: replace(self.run_totals),
                "run.pause": self._pause,
                "logging.log": lambda level, message: self.log.append(f"{level.name}: {message}"),
                "metrics.gauge": self.metrics.__setitem__,
                "metrics.count": self._count,
                "http.exchange": outbound.exchange,
                **cluster.functions(self),
                **keys.functions(self),
                **databases.functions(self),
                **files.functions(self),
                **streams.stream_functions(self),
                **streams.record_functions(self),
            }
        )

    @property
    def view(self) -> _View:
        """The state when the tick began. Outside a tick, the latest state."""
        return self._view or _View(self.kv, self.streams, self.partitions)

    def tick(self, body: Callable[[], _Result]) -> _Result:
        """Call ``body`` as one tick. A plugin's ``tick`` and ``run`` do this themselves."""
        if self._view:
            return body()
        partitions = {id: replace(it, items=list(it.items)) for id, it in self.partitions.items()}
        self._view = _View(dict(self.kv), copy.deepcopy(self.streams), partitions)
        self.paused = None
        _sdk._checkpoints.opened.clear()
        try:
            return body()
        finally:
            self._view = None
            for database in self.databases.values():
                database.end_session()

    def _pause(self, reason: str) -> None:
        if self.paused is None:
            self.paused = reason

    def add_database(self, name: str, dialect: str = "postgres") -> databases.FakeDatabase:
        """List a database for the plugin. Script its answers on the result."""
        return self.databases.setdefault(name, databases.FakeDatabase(dialect))

    def add_job(self, name: str, condition: str = "ok", **fields: Any) -> JobHealth:
        """Set what ``health.jobs`` returns for a job. ``fields`` are those of ``JobHealth``."""
        absent = dict.fromkeys(["since", "last_success", "next_run", "resolved", "rollback"])
        fields = {**absent, "reason": "", "permanent": False, "alerting": False, **fields}
        self.jobs[name] = JobHealth(name, Condition[condition.upper()], **fields)
        return self.jobs[name]

    def add_stream(
        self, name: str, content_type: str = "application/octet-stream", partitions: int = 1
    ) -> StreamDescription:
        """Create a stream unless it exists. Change the result to set its TTL or retention."""
        name = canonical(name)
        if name not in self.streams:
            ids = [next(self._ids) for _ in range(partitions)]
            self.partitions.update({id: Partition(name) for id in ids})
            self.streams[name] = StreamDescription(
                name, ids, content_type, None, None, None, None, sealed=False
            )
        return self.streams[name]

    def add_record(
        self,
        stream: str,
        body: Any,
        *,
        key: str | bytes | None = None,
        headers: dict[str, str | bytes] | None = None,
        timestamp: int | None = None,
        partition: int = 0,
    ) -> None:
        """Append bytes, text or a JSON value, creating the stream if needed."""
        listed = [RecordHeader(name, _encode(value)) for name, value in (headers or {}).items()]
        record = NewRecord(_encode(key), listed, _encode(body))
        id = self.add_stream(stream).partitions[partition]
        self.partitions[id].add(record, self.now if timestamp is None else timestamp)

    def records(self, stream: str) -> list[StreamRecord]:
        """The records of a stream, one partition after another."""
        named = (it for it in self.partitions.values() if it.name == canonical(stream))
        return [record for it in named for record in it.items[it.start_offset :]]

    def _count(self, name: str, by: int) -> None:
        self.metrics[name] = self.metrics.get(name, 0) + by
