"""Adapts the standard library to a sandbox that has no files and is discarded after each call."""

import importlib
import io
import logging
import os
import sys
import traceback
from typing import NoReturn

from wit_world.imports.logging import Level, log

from . import _native, _regional, _tls

if sys.platform == "wasi":
    sys.modules["ssl"] = _tls
    sys.dont_write_bytecode = True
    _regional.install()

# The standard library imports these on first use, as `datetime.strptime` does `_strptime`.
# `_embed` does not follow such imports.
_LAZY_IMPORTS = """
    _strptime ast base64 copy difflib hashlib heapq linecache locale random string struct
    tokenize unicodedata warnings encodings.ascii encodings.cp1252 encodings.idna
    encodings.latin_1 encodings.punycode encodings.unicode_escape encodings.utf_8_sig
    encodings.utf_16 encodings.utf_16_be encodings.utf_16_le encodings.utf_32
"""
for _name in _LAZY_IMPORTS.split():
    importlib.import_module(_name)

if not logging.root.handlers:
    logging.root.setLevel(logging.INFO)
    # At that level it would log every URL, with any login or token.
    logging.getLogger("httpx").setLevel(logging.WARNING)

# The host truncates longer lines, and aborts the tick if a call is very large.
_LINE_LENGTH = 4096


def _log(level: Level, text: str) -> None:
    log(level, text[: _LINE_LENGTH + 1].encode(errors="backslashreplace").decode())


class _HostHandler(logging.Handler):
    """Sends records to the plugin's log at their own level."""

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.ERROR:
            level = Level.ERROR
        elif record.levelno >= logging.WARNING:
            level = Level.WARN
        else:
            level = Level.INFO if record.levelno >= logging.INFO else Level.DEBUG
        try:
            _log(level, self.format(record))
        except (TypeError, ValueError, KeyError):
            self.handleError(record)


def _redirect_logging() -> None:
    """Replace the console handler of ``basicConfig``, keeping its format and level."""
    host = _HostHandler()
    for handler in logging.root.handlers[:]:
        if getattr(handler, "stream", None) in (sys.stdout, sys.stderr):
            host.formatter, host.level = handler.formatter, handler.level
            host.filters = handler.filters
            logging.root.removeHandler(handler)
    logging.root.addHandler(host)


def flush() -> None:
    """Write unfinished lines. The interpreter never exits, so it would not."""
    sys.stdout.flush()
    sys.stderr.flush()


def _location(error: BaseException) -> str:
    """The innermost line of the author's code, followed by the call stack."""
    frames = [(frame.f_code, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    sdk = os.path.dirname(__file__)
    frames = [(code, line) for code, line in frames if not code.co_filename.startswith(sdk)]
    if not frames:
        return ""
    # The SDK calls the author's code first. Each import path is a directory in the root.
    project = "/".join(frames[0][0].co_filename.split("/")[:2]) + "/"
    own, stack = "", []
    for code, line in frames:
        if code.co_filename.startswith(project):
            own = f" ({code.co_filename.removeprefix(project)}:{line})"
        stack.append(f"{os.path.basename(code.co_filename)}:{line} in {code.co_name}")
    return own if len(stack) == 1 else f"{own}, at {' < '.join(reversed(stack[-12:]))}"


def describe(error: BaseException) -> str:
    """An exception's type, message and location."""
    text = f"{type(error).__name__}: {error}"
    # A package may replace the error of its own import.
    earlier = f"{type(error.__context__).__name__}: {error.__context__}"
    if reason := _native.explain(f"{text}\n{earlier}", _native.installed):
        text = f"{reason}: {text}"
    return text[: _LINE_LENGTH // 4] + _location(error)


def crash(error: BaseException) -> NoReturn:
    """Trap. The host starts the tick's failure with the last error line."""
    flush()
    _log(Level.ERROR, describe(error))
    os.abort()


def connect_output() -> None:
    """Send ``print`` and ``logging`` to the host, which is not available at build time."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="backslashreplace", line_buffering=True)
    _redirect_logging()
