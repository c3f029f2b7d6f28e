"""Sends the requests of ``urllib`` and ``requests`` through ``http.send``."""

import importlib
import io
import sys
import urllib.error
import urllib.request
import urllib.response
from collections.abc import Iterable
from http.client import HTTPMessage, responses
from typing import Any

from componentize_py_types import Err

try:
    _host: Any = importlib.import_module("wit_world.imports.http")
except ImportError:
    _host = None

# The host sets these itself. Without `accept-encoding`, no response needs decompressing.
_DROPPED = ("accept-encoding", "connection", "content-length", "host", "transfer-encoding")


def _send(
    method: str, url: str, headers: Iterable[tuple[str, str]], body: Any, timeout: Any
) -> tuple[int, HTTPMessage, bytes]:
    """Raises ``OSError`` if there is no response."""
    if not hasattr(_host, "send"):
        raise OSError("HTTP requests need the grant http.send in manifest.json")
    if hasattr(body, "read"):
        body = body.read()
    pieces = [body] if isinstance(body, (str, bytes, bytearray)) else body or []
    request = _host.Request(
        method,
        url,
        [_host.Header(name, str(value)) for name, value in headers if name.lower() not in _DROPPED],
        b"".join(piece.encode() if isinstance(piece, str) else piece for piece in pieces),
        min(max(1, int(timeout * 1000)), 2**32 - 1) if isinstance(timeout, (int, float)) else 0,
    )
    try:
        response = _host.send(request)
    except Err as error:
        kind = TimeoutError if error.value.kind.name == "TIMEOUT" else OSError
        raise kind(error.value.message) from error
    message = HTTPMessage()
    for header in response.headers:
        message[header.name] = header.value
    return response.status, message, response.body


def _open(_handler: Any, request: urllib.request.Request) -> urllib.response.addinfourl:
    method, url = request.get_method(), request.full_url
    try:
        status, headers, body = _send(
            method, url, request.header_items(), request.data, request.timeout
        )
    except OSError as error:
        raise urllib.error.URLError(error) from error
    response = urllib.response.addinfourl(io.BytesIO(body), headers, url, status)
    reason = responses.get(status, "")
    vars(response).update(msg=reason, reason=reason)
    return response


def _send_prepared(_adapter: Any, request: Any, timeout: Any = None, **_options: Any) -> Any:
    requests = sys.modules["requests"]
    if isinstance(timeout, tuple):
        timeout = sum(part or 0 for part in timeout) or None
    try:
        status, headers, body = _send(
            request.method, request.url, request.headers.items(), request.body, timeout
        )
    except OSError as error:
        kind = requests.Timeout if isinstance(error, TimeoutError) else requests.ConnectionError
        raise kind(error, request=request) from error
    response = requests.Response()
    response.status_code, response.reason = status, responses.get(status, "")
    response.url, response.request, response.raw = request.url, request, io.BytesIO(body)
    response.headers.update({name: ", ".join(headers.get_all(name, [])) for name in headers})
    response.encoding = requests.utils.get_encoding_from_headers(response.headers)
    return response


def install() -> None:
    """Redirect both libraries. There is no ``ssl`` module, so one handler serves both schemes."""
    handler: Any = urllib.request.HTTPHandler
    handler.http_open = handler.https_open = _open
    handler.https_request = handler.http_request
    if hasattr(urllib.request, "HTTPSHandler"):
        secure: Any = urllib.request.HTTPSHandler
        secure.https_open = _open
    if "requests" in sys.modules:
        sys.modules["requests"].adapters.HTTPAdapter.send = _send_prepared
