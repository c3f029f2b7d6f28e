"""The key-value map. Reads use the tick's view, and writes the latest state."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from wit_world.imports import commands, state, types

from . import bounded, fitting, page

if TYPE_CHECKING:
    from aedile_testing import FakeHost

_MAX_KEY_BYTES = 1024


def functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The host functions, by name."""

    def keys(prefix: str, after: str | None, limit: int) -> list[str]:
        return page(host.view.kv, prefix, after, limit)

    def scan(prefix: str, after: str | None, limit: int) -> list[state.KvEntry]:
        entries = [state.KvEntry(key, host.view.kv[key]) for key in keys(prefix, after, limit)]
        return entries[: fitting([len(it.key.encode()) + len(it.value) for it in entries])]

    def writable(key: str) -> bool:
        if key.startswith("aedile/"):
            prefixes = [f"aedile/kv/{host.name}/"]
        else:
            prefixes = host.kv_prefixes
        return any(key.startswith(prefix) and key != prefix for prefix in prefixes)

    def write(key: str, value: bytes | None) -> types.Answer:
        host.commands += 1
        if len(key.encode()) > _MAX_KEY_BYTES:
            return types.Answer_Rejected(f"a key can be at most {_MAX_KEY_BYTES} bytes")
        if not writable(key):
            return types.Answer_Rejected(f"{key} is outside the plugin's prefixes")
        if host.kv.get(key) == value:
            return types.Answer_Redundant()
        if value is None:
            del host.kv[key]
        else:
            host.kv[key] = bytes(value)
        return types.Answer_Applied()

    def put(entries: list[commands.Put]) -> list[types.Answer]:
        return [write(it.key, it.value) for it in bounded(entries)]

    def put_if_absent(entries: list[commands.Put]) -> list[types.Answer]:
        return [write(it.key, host.kv.get(it.key, it.value)) for it in bounded(entries)]

    return {
        "state.kv_get": lambda key: host.view.kv.get(key),
        "state.kv_keys": keys,
        "state.kv_scan": scan,
        "commands.put_kv": put,
        "commands.put_kv_if_absent": put_if_absent,
        "commands.delete_kv": lambda keys: [write(key, None) for key in bounded(keys)],
    }
