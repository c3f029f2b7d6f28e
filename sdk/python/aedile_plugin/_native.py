"""Explains why a package with compiled code cannot be imported.

The build also runs this file outside its package, on the author's Python.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

# In a built plugin, what `find` returned during the build.
installed: list[str] = []

# Parts of the standard library that the interpreter was built without.
_STANDARD = ("_bz2", "_ctypes", "_lzma", "_multiprocessing", "_ssl", "mmap")
_IMPORT_ERROR = re.compile(r"\b(?:Import|ModuleNotFound)Error: .*")
_QUOTED_MODULE = re.compile(r"(?:named|from|module) '(\w+)")
# A module for Python's stable ABI is found but not loaded, and that error has no name.
_NOT_LOADED = "ImportError: library not found"
_FRAME = re.compile(r'File "/\d+/(\w+)')


def find(folders: Iterable[str]) -> list[str]:
    """The top-level packages with a compiled module that has no Python version beside it."""
    packages = set()
    for folder in folders:
        for directory, _, names in os.walk(folder):
            modules = (name.partition(".")[0] for name in names if name.endswith((".so", ".pyd")))
            for module in modules:
                if f"{module}.py" not in names:
                    path = os.path.relpath(os.path.join(directory, module), folder)
                    packages.add(path.split(os.sep)[0])
    return sorted(packages)


def explain(errors: str, packages: list[str]) -> str | None:
    """The reason, if the text of a traceback shows that compiled code is missing."""
    names = _QUOTED_MODULE.findall("\n".join(_IMPORT_ERROR.findall(errors)))
    if _NOT_LOADED in errors:
        names += reversed(_FRAME.findall(errors.partition(_NOT_LOADED)[0]))
    for name in names:
        if name in packages or name in _STANDARD:
            return (
                f"{name} needs compiled (native) code, which a plugin cannot load; "
                "use a pure Python package or version instead"
            )
    return None
