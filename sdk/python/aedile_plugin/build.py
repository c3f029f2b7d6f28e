"""Makes a module of a plugin in Python.

    python vendor/aedile_plugin/build.py SOURCE.py MODULE.wasm

Run it in the project's folder, where manifest.json lies, with the interpreter
that componentize-py is installed for.
"""

import json
import os
import shutil
import site
import subprocess
import sys
import tempfile
from pathlib import Path

# Nothing is written beside the sources.
sys.dont_write_bytecode = True

# Beside this program; not by way of the package, which needs the host.
from contract import INTERFACES, cut  # noqa: E402
from development import NeedsFullBuild, fingerprint, interpreter_source, split  # noqa: E402
import _native  # noqa: E402

HERE = Path(__file__).resolve().parent
COMPILER = "componentize-py"
# What the compiler imports. The SDK comes first, because it completes the standard library.
ENTRY = """\
import importlib
from aedile_plugin._embed import embed
from aedile_plugin import _native
_native.installed += {native!r}
Maintenance = importlib.import_module({name!r}).Maintenance
embed({name!r})
"""


def build(source: Path, module: Path) -> None:
    _compile(source, module)
    print(f"{module}: {module.stat().st_size} bytes")


def develop(source: Path, module: Path, directory: Path) -> None:
    """Give ``aedile plugin dev`` the source and an interpreter, or else build the module."""
    try:
        files, modules = split(source)
        interpreter = directory / f"{fingerprint(modules, Path(_compiler()))}.interpreter"
        if not interpreter.exists():
            _build_interpreter(modules, interpreter)
    except NeedsFullBuild as reason:
        print(f"building the whole module: {reason}", flush=True)
        build(source, module)
        return
    result = {
        "module": str(module.absolute()),
        "interpreter": str(interpreter),
        "source": {"entry": source.stem, "files": files},
    }
    (directory / "build.json").write_text(json.dumps(result), encoding="utf-8")


def _build_interpreter(modules: list[str], interpreter: Path) -> None:
    print("building an interpreter for these imports and this manifest", flush=True)
    partial = interpreter.with_suffix(".partial")
    with tempfile.TemporaryDirectory(prefix="aedile-") as folder:
        source = Path(folder, "_aedile_imports.py")
        source.write_text(interpreter_source(modules), encoding="utf-8")
        try:
            _compile(source, partial)
        except ValueError as error:
            raise NeedsFullBuild(error) from error
    with partial.open("ab") as out:
        out.write(_section(b"aedile:development", b""))
    partial.replace(interpreter)


def _compile(source: Path, module: Path) -> None:
    manifest = Path("manifest.json").read_bytes()
    grants = json.loads(manifest)["grants"]
    native = _native.find(site.getsitepackages())
    with tempfile.TemporaryDirectory(prefix="aedile-") as folder:
        wit, layer = Path(folder, "wit"), Path(folder, "layer")
        wit.mkdir()
        cut(HERE / "wit", wit, grants)
        # The compiler writes beside the sources, so it gets a copy of these.
        shutil.copytree(HERE, layer / HERE.name, ignore=shutil.ignore_patterns("wit"))
        (layer / "_aedile_entry.py").write_text(ENTRY.format(name=source.stem, native=native), encoding="utf-8")
        command = [
            _compiler(),
            *("--quiet", "--wit-path", str(wit), "--world", "plugin"),
            "componentize",
            *("--python-path", str(source.resolve().parent)),
            *("--python-path", str(layer)),
            *(part for path in site.getsitepackages() if Path(path).is_dir() for part in ("--python-path", path)),
            *("_aedile_entry", "--output", str(module)),
        ]
        ended = subprocess.run(command, check=False, stderr=subprocess.PIPE, encoding="utf-8", errors="replace")
        sys.stderr.write(ended.stderr)
        if ended.returncode != 0:
            raise ValueError(_native.explain(ended.stderr, native) or _explain(ended.stderr))
    with module.open("ab") as out:
        out.write(_section(b"aedile:manifest", manifest))


def _explain(errors: str) -> str:
    for interface in INTERFACES:
        missing = f"cannot import name '{interface.replace('-', '_')}' from"
        if f"{missing} 'aedile_plugin'" in errors or f"{missing} 'wit_world.imports'" in errors:
            unused = f", and the source does not name {CURRENT_RUN}" if interface == "run" else ""
            return f"the plugin imports {interface}, but manifest.json has no grant for it{unused}"
    return f"{COMPILER} failed"


def _compiler() -> str:
    beside = Path(sys.executable).parent / COMPILER
    found = str(beside) if beside.exists() else shutil.which(COMPILER)
    if found is None:
        raise ValueError(f"{COMPILER} is not installed: pip install -r requirements.txt")
    return found


def _section(name: bytes, data: bytes) -> bytes:
    """A custom section: its length, its name with the name's length, its bytes."""
    body = _leb(len(name)) + name + data
    return b"\0" + _leb(len(body)) + body


def _leb(value: int) -> bytes:
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def main() -> int:
    if len(sys.argv) != 3:
        print("usage: build.py SOURCE.py MODULE.wasm", file=sys.stderr)
        return 2
    try:
        if directory := os.environ.get("PLUGIN_DEV_DIRECTORY"):
            develop(Path(sys.argv[1]), Path(sys.argv[2]), Path(directory))
        else:
            build(Path(sys.argv[1]), Path(sys.argv[2]))
    except (OSError, ValueError, KeyError) as error:
        print(f"build: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
