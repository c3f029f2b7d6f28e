"""Serves embedded files, read-only, at the paths that they had during the build.

Imports, ``importlib.resources`` and ``pathlib`` all rest on the functions that this replaces.
"""

import builtins
import errno
import io
import os
import stat
import sys
import zlib
from collections.abc import Callable, Iterator
from typing import Any

# The size and compressed contents of each file, and the names in each directory.
_files: dict[str, tuple[int, bytes]] = {}
_directories: dict[str, set[str]] = {}


def add(path: str, size: int, compressed: bytes) -> None:
    """Embed a file, given by its absolute path."""
    _files[path] = size, compressed
    parent, name = os.path.split(path)
    while parent != "/":
        _directories.setdefault(parent, set()).add(name)
        parent, name = os.path.split(parent)


def _open(
    path: str,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    **_options: Any,
) -> Any:
    if set(mode) - set("rbt"):
        raise OSError(errno.EROFS, os.strerror(errno.EROFS), path)
    stream = io.BytesIO(zlib.decompress(_files[path][1]))
    stream.name = path
    return stream if "b" in mode else io.TextIOWrapper(stream, encoding or "utf-8", errors, newline)


def _stat(path: str, **_options: Any) -> os.stat_result:
    if path in _files:
        mode, size = stat.S_IFREG | 0o444, _files[path][0]
    else:
        mode, size = stat.S_IFDIR | 0o555, 0
    return os.stat_result((mode, hash(path), 0, 1, 0, 0, size, 0, 0, 0))


def _listdir(path: str) -> list[str]:
    return sorted(_directories[path])


class _Entry:
    """An ``os.DirEntry``."""

    def __init__(self, directory: str, name: str) -> None:
        self.name, self.path = name, f"{directory}/{name}"

    def __fspath__(self) -> str:
        return self.path

    def is_dir(self, **_options: Any) -> bool:
        return self.path in _directories

    def is_file(self, **_options: Any) -> bool:
        return self.path in _files

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink

    def stat(self, **_options: Any) -> os.stat_result:
        return _stat(self.path)


class _Scan(Iterator[_Entry]):
    """The result of ``os.scandir``."""

    def __init__(self, path: str) -> None:
        self._entries = (_Entry(path, name) for name in _listdir(path))

    def __next__(self) -> _Entry:
        return next(self._entries)

    def __enter__(self) -> Iterator[_Entry]:
        return self

    def __exit__(self, *_error: object) -> None:
        self._entries.close()

    close = __exit__


def _overlay(modules: list[Any], name: str, embedded: Callable[..., Any], paths: set[str]) -> None:
    """Make the function ``name`` of ``modules`` call ``embedded`` for ``paths``."""
    original = getattr(modules[0], name)

    def call(*args: Any, **named: Any) -> Any:
        if args and isinstance(args[0], (str, os.PathLike)):
            path = os.path.normpath(args[0])
            if path in paths:
                return embedded(path, *args[1:], **named)
        return original(*args, **named)

    for module in modules:
        setattr(module, name, call)


def mount() -> None:
    """Start serving the files that were added."""
    system = [os, sys.modules["posix"]]
    files, directories = set(_files), set(_directories)
    _overlay([builtins, io, sys.modules["_io"]], "open", _open, files)
    _overlay(system, "stat", _stat, files | directories)
    _overlay(system, "lstat", _stat, files | directories)
    _overlay(system, "listdir", _listdir, directories)
    _overlay(system, "scandir", _Scan, directories)
