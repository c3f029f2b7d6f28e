"""Splits a project into its own source and what it imports, for ``aedile plugin dev``.

This runs on the author's Python, which may be older than the one in the module.
"""

from __future__ import annotations

import ast
import contextlib
import hashlib
import re
import site
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

_SDK = Path(__file__).resolve().parent
_STATEMENT = re.compile(rb"^[ \t]*((?:from [\w.]+ )?import (?:\([^)]*\)|.*))", re.MULTILINE)
# Code that uses these may need files or modules that no import statement names.
_DYNAMIC = re.compile(rb"\b(__file__|__path__|__import__|importlib|pkgutil)\b")
# The SDK loads these, so importing one needs no new interpreter.
_LOADED = """
    aedile_plugin aedile_plugin.sql base64 collections collections.abc contextlib copy dataclasses
    datetime enum functools hashlib heapq io itertools json logging math os random re string struct
    sys time typing urllib urllib.error urllib.parse urllib.request zlib
"""
_INTERPRETER = """\
from aedile_plugin._interpreter import Maintenance
"""


class NeedsFullBuild(Exception):
    """The source might behave differently in an interpreter."""


def _nodes(source: bytes) -> Iterator[ast.AST]:
    try:
        yield from ast.walk(ast.parse(source))
    except (SyntaxError, ValueError):
        # The module's Python decides whether this is an error, or only newer syntax.
        for statement in _STATEMENT.findall(source):
            with contextlib.suppress(SyntaxError, ValueError):
                yield from ast.parse(statement).body


def _find(name: str, path: list[str]) -> ModuleSpec | None:
    """Locate a module without running its parent packages."""
    first, _, rest = name.partition(".")
    spec = PathFinder.find_spec(first, path)
    return _find(rest, list(spec.submodule_search_locations or [])) if spec and rest else spec


def find_installed(name: str) -> ModuleSpec | None:
    """Locate a module outside the project."""
    # The build runs inside the SDK, whose `sql` and `kv` are not top-level modules for a plugin.
    outside = [folder for folder in sys.path if Path(folder).resolve() != _SDK]
    return _find(name, [str(_SDK.parent), *outside])


def find_own(package: str, root: Path) -> ModuleSpec | None:
    """Locate a top-level module or package of the project in ``root``."""
    own = _find(package, [str(root)])
    # A directory without `__init__.py` does not hide an installed package.
    return None if own and own.origin is None and find_installed(package) else own


def imports_of(source: bytes) -> Iterator[str]:
    """The modules that ``source`` imports by their absolute names."""
    for node in _nodes(source):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and node.level == 0:
            yield node.module
            members = (f"{node.module}.{alias.name}" for alias in node.names)
            yield from filter(find_installed, members)


def files_of(spec: ModuleSpec) -> list[Path]:
    """The source files of a module or package."""
    if spec.submodule_search_locations is None:
        return [Path(str(spec.origin))]
    folders = map(Path, spec.submodule_search_locations)
    return sorted(path for folder in folders for path in folder.rglob("*.py") if path.is_file())


def split(entry: Path) -> tuple[dict[str, str], list[str]]:
    """The project's files that ``entry`` leads to, and the other modules that they import."""
    root = entry.resolve().parent
    files: dict[str, str] = {}
    modules = set()
    pending = [entry.stem]
    while pending:
        name = pending.pop()
        own = find_own(name.partition(".")[0], root)
        if own is None:
            modules.add(name)
            continue
        for path in files_of(own):
            relative = path.relative_to(root).as_posix()
            if relative in files:
                continue
            source = path.read_bytes()
            if dynamic := _DYNAMIC.search(source):
                raise NeedsFullBuild(f"{relative} uses {dynamic[0].decode()}")
            # Latin-1 carries any bytes through JSON.
            files[relative] = source.decode("latin-1")
            pending += imports_of(source)
    return files, sorted(modules - set(_LOADED.split()))


def interpreter_source(modules: list[str]) -> str:
    """A plugin that has ``modules`` loaded. The author's own import reports one that is broken."""
    imports = (f"try:\n    import {name}\nexcept Exception:\n    pass\n" for name in modules)
    return _INTERPRETER + "".join(imports)


def fingerprint(modules: list[str], compiler: Path) -> str:
    """A digest of what goes into the interpreter."""
    installed = [compiler]
    for folder in site.getsitepackages():
        installed += sorted(Path(folder).glob("*.dist-info"))
    # An editable package changes without being installed again.
    for spec in filter(None, (find_installed(name.partition(".")[0]) for name in modules)):
        installed += files_of(spec)
    stamps = [(str(path), path.stat().st_mtime_ns) for path in installed]
    digest = hashlib.sha256(repr((modules, stamps)).encode())
    for path in sorted([Path("manifest.json"), *_SDK.rglob("*.py"), *_SDK.glob("wit/*.wit")]):
        digest.update(path.read_bytes())
    return digest.hexdigest()
