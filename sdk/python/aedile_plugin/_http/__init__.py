"""Sends the requests of ``urllib``, ``requests`` and ``httpx`` through ``http.exchange``.

Only their connections are replaced, so each library handles its own redirects, cookies and logins.
"""

import sys
from typing import Any

from componentize_py_types import Err

from . import exchange, for_httpx, for_requests, for_urllib


def host_error(error: BaseException) -> Err[Any] | None:
    """The host's error, if ``error`` is how a library reports one."""
    wrappers = (OSError, getattr(sys.modules.get("httpx"), "RequestError", OSError))
    while isinstance(error, wrappers) and error.__cause__ is not None:
        error = error.__cause__
        if isinstance(error, Err):
            return error
    return None


def install() -> None:
    """Redirect the libraries that are loaded. Each tick calls this."""
    exchange.warn.cache_clear()
    for_urllib.install()
    if "requests" in sys.modules:
        for_requests.install()
    if "httpx" in sys.modules:
        for_httpx.install()
