#!/usr/bin/env python3
"""Prints the licences and notices of the libraries in the binary and in its built-in modules."""

import json
import re
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

Package = dict[str, Any]

NOTICE = re.compile(r"(?i)(licen[cs]e|copying|copyright|notice|unlicense)([-_.].*)?")
SOURCE_SUFFIXES = {".rs", ".c", ".h", ".py", ".sh", ".toml"}
RULE = "=" * 100
INTRODUCTION = """\
Third-party notices

Aedile includes the libraries below, and Rust's standard library, which is copyright The Rust Project
Contributors and licensed under MIT OR Apache-2.0. The source of each library is on https://crates.io.
"""


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


def libraries(manifest: str, target: str, *selection: str) -> list[Package]:
    """The packages from a registry that the selected ones link."""
    common = ["--manifest-path", manifest]
    tree = cargo("tree", *common, *selection, "--target", target, "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", *common, "--format-version=1", "--filter-platform", target))["packages"]
    return [package for package in packages if package["source"] and title(package) in linked]


def title(package: Package) -> tuple[str, str]:
    return package["name"], f"v{package['version']}"


def texts(package: Package) -> set[str]:
    """Its licence files, including those of the code that it bundles."""
    files = (path for path in Path(package["manifest_path"]).parent.rglob("*") if path.is_file())
    notices = (path for path in files if NOTICE.fullmatch(path.name) and path.suffix not in SOURCE_SUFFIXES)
    return {path.read_text(encoding="utf-8", errors="replace").strip() for path in notices}


def main() -> None:
    host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
    found = libraries("Cargo.toml", host, "--package=aedile")
    found += libraries("plugins/Cargo.toml", "wasm32-unknown-unknown", "--workspace")
    users: dict[str, list[str]] = defaultdict(list)
    print(INTRODUCTION)
    for name, package in sorted({" ".join(title(package)): package for package in found}.items()):
        own = texts(package)
        # The licence's text is then among those of the other libraries.
        authors = "" if own else f"; copyright {', '.join(package['authors']) or 'its contributors'}"
        print(f"{name}: {package['license'] or 'see below'}{authors}")
        for text in sorted(own):
            users[text].append(name)
    for text, names in users.items():
        print(f"\n{RULE}\n{', '.join(names)}\n{RULE}\n\n{text}")


if __name__ == "__main__":
    main()
