"""Chooses the modules and data files that a plugin may load while it runs.

The compiler imports the plugin and saves the interpreter's memory, but no files. This runs just
before that. It follows the ``import`` statements in the sources, including those in functions.
"""

import contextlib
import importlib
import importlib.util
import os
import re
import sys
import zlib
from collections.abc import Iterator

from . import _files

_IMPORT = re.compile(rb"^[ \t]*(?:from (\w+)[\w.]* import|import ([\w., ]+))", re.MULTILINE)
# The SDK is already loaded. The rest are development tools that libraries refer to.
_EXCLUDED = """
    __main__ aedile_plugin componentize_py componentize_py_types wit_world
    _pytest doctest mypy pdb pip pkg_resources pydoc pytest setuptools test tkinter unittest
"""
_UNUSABLE = (".pyc", ".pyi", ".so", ".dylib", ".pyd")
# Modules to import now if a package is reachable. `_http` adapts only the clients that are loaded
# when a tick starts, and the others would be compiled again in every tick.
_PRELOADED = {
    "httpx": ("httpx", "httpcore"),
    # A response can be in any character set.
    "requests": ("requests", "encodings"),
    "zoneinfo": ("zoneinfo", "tzdata"),
}
_RESOURCE_READERS = ("importlib.readers", "importlib.resources._adapters")
# Embedded files count against the plugin's memory limit. A package that does not fit keeps
# only the modules that were imported at the top level.
_MAX_BYTES = 16 << 20


def _paths(package: str) -> Iterator[str]:
    """The files of a top-level module or package."""
    try:
        spec = importlib.util.find_spec(package)
    except (ImportError, ValueError):
        return
    if spec is None:
        return
    if spec.submodule_search_locations is None and spec.has_location and spec.origin:
        yield spec.origin
    for location in spec.submodule_search_locations or []:
        for directory, children, names in os.walk(location):
            children[:] = sorted(set(children) - {"__pycache__", "tests"})
            yield from (f"{directory}/{name}" for name in sorted(names))


def _imported(source: bytes) -> Iterator[str]:
    """The top-level names that ``source`` imports."""
    for package, listed in _IMPORT.findall(source):
        yield from re.findall(r"(?:^|,) *(\w+)", (package or listed).decode())


def _preload(modules: tuple[str, ...]) -> None:
    for module in modules:
        # The plugin gets the same error if it uses the module.
        with contextlib.suppress(Exception):
            importlib.import_module(module)


def _read(package: str, project: str) -> tuple[dict[str, tuple[int, bytes]], set[str]]:
    """The size and compressed contents of a package's files, and the packages that it imports."""
    modules = [it for name, it in sys.modules.items() if name.partition(".")[0] == package]
    loaded = {getattr(module, "__file__", None) for module in modules}
    files = {}
    imports: set[str] = set()
    for path in _paths(package):
        is_source = path.endswith(".py")
        # The author's other files may be secrets.
        if path.endswith(_UNUSABLE) or (path.startswith(project) and not is_source):
            continue
        if not os.path.isfile(path) or (path in loaded and package in sys.stdlib_module_names):
            continue
        with open(path, "rb") as file:
            contents = file.read()
        if is_source:
            imports.update(_imported(contents))
        if path not in loaded:
            files[path] = len(contents), zlib.compress(contents)
    return files, imports


def embed(plugin: str) -> None:
    """Embed what the module ``plugin`` can reach, the nearest packages first."""
    project = os.path.dirname(sys.modules[plugin].__file__ or "") + "/"
    pending, seen, room = [plugin], set(_EXCLUDED.split()), _MAX_BYTES
    while pending:
        package = pending.pop(0)
        if package in seen:
            continue
        seen.add(package)
        companions = _PRELOADED.get(package, ())
        _preload(companions)
        files, imports = _read(package, project)
        pending += [*companions, *sorted(imports)]
        needed = sum(len(compressed) for _, compressed in files.values())
        if needed > room:
            continue
        room -= needed
        for path, (size, compressed) in files.items():
            _files.add(path, size, compressed)
        has_data = any(not path.endswith(".py") for path in files)
        if has_data and package not in sys.stdlib_module_names:
            _preload(_RESOURCE_READERS)
    _files.mount()
