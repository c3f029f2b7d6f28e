"""A fake host for a plugin's tests. Import it before the plugin. Needs Python 3.11."""

import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

sys.path[:0] = [str(Path(__file__).parent / folder) for folder in (".", "bindings")]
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

# In a real host, an unexpected exception ends the interpreter.
vars(importlib.import_module("aedile_plugin._runtime")).update(
    crash=_raise, connect_output=lambda: None
)


class FakeHost:
    """Serves the host functions until the next one is created.

    ``functions`` has them by name, such as ``http.send``. Add those that your plugin needs.
    """

    def __init__(self, name: str, config: dict[str, Any] | None = None) -> None:
        self.kv: dict[str, bytes] = {}
        self.metrics: dict[str, float] = {}
        self.log: list[str] = []
        self.commands = 0
        self.input: str | None = None
        self.functions = _functions
        _functions.clear()
        _functions.update(
            {
                "job.plugin": lambda: name,
                "job.config": lambda: json.dumps(config or {}),
                "job.node": lambda: "test",
                "job.epoch": lambda: 1,
                "job.now": lambda: 1_800_000_000_000,
                "job.seed": lambda: 1,
                "job.should_stop": lambda: False,
                "job.cpu_left_ms": lambda: 5000,
                "job.wall_left_ms": lambda: 60_000,
                "run.input": lambda: self.input,
                "logging.log": lambda level, message: self.log.append(f"{level.name}: {message}"),
                "metrics.gauge": self.metrics.__setitem__,
                "metrics.count": self._count,
                "state.kv_get": self.kv.get,
                "state.kv_keys": self._keys,
                "state.kv_scan": self._scan,
                "commands.put_kv": lambda entries: [self._put(it, True) for it in entries],
                "commands.put_kv_if_absent": lambda entries: [self._put(it) for it in entries],
                "commands.delete_kv": lambda keys: [self._delete(key) for key in keys],
            }
        )

    def _count(self, name: str, by: int) -> None:
        self.metrics[name] = self.metrics.get(name, 0) + by

    def _keys(self, prefix: str, after: str | None, limit: int) -> list[str]:
        keys = (key for key in self.kv if key.startswith(prefix) and key > (after or ""))
        return sorted(keys)[:limit]

    def _scan(self, prefix: str, after: str | None, limit: int) -> list[Any]:
        keys = self._keys(prefix, after, limit)
        return [_imports.state.KvEntry(key, self.kv[key]) for key in keys]

    def _put(self, entry: Any, replace: bool = False) -> Any:
        changes = replace or entry.key not in self.kv
        if changes:
            self.kv[entry.key] = entry.value
        return self._answer(changes)

    def _delete(self, key: str) -> Any:
        return self._answer(self.kv.pop(key, None) is not None)

    def _answer(self, changed: bool) -> Any:
        self.commands += 1
        return _imports.types.Answer_Applied() if changed else _imports.types.Answer_Redundant()
