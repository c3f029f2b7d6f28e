"""The exports of a development module, which runs the source in its configuration.

Only ``aedile plugin dev`` builds one. See "Development builds" in the SDKs' README.
"""

import json
import sys
import zlib
from typing import Any

from componentize_py_types import Err
from wit_world import exports
from wit_world.imports import job

from . import _files, _runtime

_ROOT = "/project"

_envelope = job.config
job.config = lambda: json.loads(_envelope())["config"]


def _load(source: dict[str, Any]) -> Any:
    """Import the project, and return its plugin."""
    for path, text in source["files"].items():
        name = path.partition("/")[0].removesuffix(".py")
        if name in sys.modules:
            raise ImportError(f"{path} has the name of a module that is already imported")
        contents = text.encode("latin-1")
        _files.add(f"{_ROOT}/{path}", len(contents), zlib.compress(contents, 0))
    _files.mount()
    sys.path.insert(0, _ROOT)
    # Unlike `import_module`, this keeps the import system out of tracebacks.
    return __import__(source["entry"]).Maintenance()


class Maintenance(exports.Maintenance):
    def validate_config(self, config: str) -> None:
        envelope = json.loads(config)
        if "source" not in envelope:
            raise Err("this module is only for `aedile plugin dev`; run `aedile plugin build`")
        try:
            plugin = _load(envelope["source"])
        except (ImportError, OSError) as error:
            # A full build can see more modules and files, and a trap asks for one.
            _runtime.crash(error)
        except SyntaxError as error:
            file = str(error.filename).removeprefix(f"{_ROOT}/")
            raise Err(f"{type(error).__name__}: {error.msg} ({file}:{error.lineno})") from error
        except Exception as error:
            raise Err(_runtime.describe(error)) from error
        if "config" in envelope:
            plugin.validate_config(envelope["config"])

    def tick(self) -> Any:
        return _load(json.loads(_envelope())["source"]).tick()
