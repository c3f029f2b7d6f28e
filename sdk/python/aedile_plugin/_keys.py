"""JSON values in the plugin's own keys."""

import json
from typing import Any

import aedile_plugin

from . import _host


def get_json(name: str, default: Any = None) -> Any:
    """The value that the plugin's key ``name`` had when the tick began, or ``default``.

    Needs the grant ``state``.
    """
    key = aedile_plugin.own_key(name)
    stored = _host.function("state", "kv_get")(key)
    try:
        return default if stored is None else json.loads(stored)
    except ValueError as error:
        raise aedile_plugin.Reject(f"the key {key} does not hold JSON: {error}") from error


def set_json(name: str, value: Any) -> None:
    """Store a value for later ticks. Needs the grant ``commands.put-kv``."""
    key = aedile_plugin.own_key(name)
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
    put_kv = _host.function("commands", "put_kv")
    answers = put_kv([aedile_plugin.commands.Put(key, text.encode())])
    aedile_plugin.accepted(answers)
    if isinstance(answers[0], aedile_plugin.types.Answer_Unknown):
        raise aedile_plugin.Retry(f"it is unknown whether {key} was written")
