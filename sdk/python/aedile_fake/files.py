"""The plugin's files. A tick sees its own writes."""

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from wit_world.imports.bucket import BucketEntry
from wit_world.imports.types import ErrorKind

from . import CALL_BYTES, error, page

if TYPE_CHECKING:
    from aedile_testing import FakeHost

_RESERVED_SEGMENT = re.compile(r"(\.|%2[eE]){0,2}|\.aedile-staging")
_FORBIDDEN_CHARACTER = re.compile(r"[\\\x00-\x1f\x7f-\x9f]")


def _checked(key: str) -> str:
    segments = key.split("/")
    if _FORBIDDEN_CHARACTER.search(key) or any(map(_RESERVED_SEGMENT.fullmatch, segments)):
        raise error(ErrorKind.KEY_OUTSIDE_PREFIX, f"{key!r} is not below the plugin's prefix")
    if len(key.encode()) > 512 or any(len(segment.encode()) > 255 for segment in segments):
        raise error(ErrorKind.INVALID_ARGUMENT, "a key can have 512 bytes, and a segment 255")
    return key


def functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The host functions, by name."""
    modified: dict[str, int] = {}

    def put(key: str, contents: bytes) -> None:
        host.files[_checked(key)] = bytes(contents)
        modified[key] = host.now

    def get(key: str, offset: int, length: int) -> bytes | None:
        contents = host.files.get(_checked(key))
        if length > CALL_BYTES:
            raise error(ErrorKind.LIMIT_EXCEEDED, f"one call can read {CALL_BYTES} bytes")
        return None if contents is None else contents[offset : offset + length]

    def entries(prefix: str, after: str | None, limit: int) -> list[BucketEntry]:
        if "/" in prefix:
            _checked(prefix.rpartition("/")[0])
        keys = page(host.files, prefix, after, limit)
        return [BucketEntry(key, len(host.files[key]), modified.get(key, host.now)) for key in keys]

    def delete(key: str) -> None:
        host.files.pop(_checked(key), None)

    def compose(sources: list[str], target: str) -> int:
        _checked(target)
        for source in sources:
            if _checked(source) not in host.files:
                raise error(ErrorKind.NOT_FOUND, f"{source} does not exist")
        put(target, b"".join(host.files[source] for source in sources))
        return len(host.files[target])

    def copy(source: str, target: str) -> None:
        compose([source], target)

    return {
        "bucket.put": put,
        "bucket.get": get,
        "bucket.entries": entries,
        "bucket.delete": delete,
        "bucket.copy": copy,
        "bucket.compose": compose,
    }
