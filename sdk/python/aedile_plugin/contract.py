"""The contract, cut down to what a manifest asks for.

A component made of Python imports all of its world, whatever it calls. What it
imports is what an operator has to grant, so the world that it is built for holds
the functions of its manifest's grants and no others.
"""

import re
from pathlib import Path
from typing import Callable, List

# The build runs this file outside its package.
from _grants import GRANTS

INTERFACES = sorted({function.partition(".")[0] for function in GRANTS})


def cut(source: Path, target: Path, grants: List[str]) -> None:
    """Write the WIT files of ``source`` to ``target``, with what is granted."""
    for grant in grants:
        if grant is None or grant not in GRANTS.values():
            raise ValueError(f"manifest.json: unknown grant {grant}")
    for path in sorted(source.glob("*.wit")):
        text = path.read_text(encoding="utf-8")
        text = _lines(text, lambda line: _is_kept(line, path.stem, grants))
        (target / path.name).write_text(text, encoding="utf-8")


def _is_kept(line: str, part: str, grants: List[str]) -> bool:
    """Drop a function without its grant, and the import of an interface that has none left."""
    allowed = [None, *grants]
    if found := re.match(r"\s*import ([a-z-]+);", line):
        return any(GRANTS[name] in allowed for name in GRANTS if name.startswith(f"{found[1]}."))
    found = re.match(r"\s*%?([a-z0-9-]+): func\(", line)
    return found is None or GRANTS.get(f"{part}.{found[1]}") in allowed


def _lines(text: str, keep: Callable[[str], bool]) -> str:
    """The lines that are kept. What describes an item goes with it."""
    kept: List[str] = []
    before: List[str] = []
    for line in text.split("\n"):
        if re.match(r"\s*(///|@)", line):
            before.append(line)
            continue
        if keep(line):
            kept += [*before, line]
        before = []
    return "\n".join(kept + before)
