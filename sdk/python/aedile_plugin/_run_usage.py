"""Finds out whether a project uses ``run.current``, ``run.current_trigger``, ``job.random`` or a later function of ``run``.

They need no grant, so the manifest does not say. Older nodes refuse a module
that imports them, so the build leaves them out unless the source names one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

# The build runs this file outside its package.
from development import (  # type: ignore[import-not-found]
    files_of,
    find_installed,
    find_own,
    imports_of,
)

_USE = re.compile(
    rb"\brun\.current\b|\bcurrent\(\s*\)|\brun import (?:\([^)]*|.*)\bcurrent\b"
    rb"|\bcurrent_trigger\b|\bjob\.random\b|\bjob import (?:\([^)]*|.*)\brandom\b"
)
_ATTEMPT_USE = re.compile(rb"(?:\brun\.|\brun import (?:\([^)]*|.*)\b)(?:attempt|totals|pause)\b")
_SDK = re.compile(rb"\b(aedile_plugin|wit_world)\b")


def _sources(entry: Path) -> Iterator[bytes]:
    """The project's files that ``entry`` leads to, and those of packages that use the SDK."""
    root = entry.resolve().parent
    pending, seen = [entry.stem], {"aedile_plugin", "wit_world"}
    while pending:
        package = pending.pop().partition(".")[0]
        if package in seen:
            continue
        seen.add(package)
        own = find_own(package, root)
        spec = own or find_installed(package)
        if spec is None:
            continue
        for path in filter(Path.is_file, files_of(spec)):
            source = path.read_bytes()
            if own or _SDK.search(source):
                yield source
                pending += imports_of(source)


def uses_current_run(entry: Path) -> bool:
    """Whether the plugin in ``entry`` names one of the first three."""
    return any(map(_USE.search, _sources(entry)))


def uses_attempt(entry: Path) -> bool:
    """Whether it names ``run.attempt``, ``run.totals`` or ``run.pause``."""
    return any(map(_ATTEMPT_USE.search, _sources(entry)))
