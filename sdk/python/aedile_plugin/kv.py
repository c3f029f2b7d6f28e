"""Keys and values of the replicated map, as texts. Needs the grants ``state`` and
what is called of ``commands.put-kv`` and ``commands.delete-kv``."""

from typing import Optional

from wit_world.imports import commands, state

from . import _host, accepted


def get(key: str) -> Optional[str]:
    """The text of a key; None if it is not there."""
    value = state.kv_get(key)
    return None if value is None else value.decode("utf-8", "replace")


def put(key: str, text: str) -> None:
    """Store a text."""
    put_kv = _host.function("commands", "put_kv")
    accepted(put_kv([commands.Put(key, text.encode())]))


def remove(key: str) -> None:
    """Remove a key."""
    accepted(_host.function("commands", "delete_kv")([key]))
