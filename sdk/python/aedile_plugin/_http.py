"""Sends the requests of ``urllib``, ``requests`` and ``httpx`` through ``http.send``."""

import io
import os
import sys
import urllib.error
import urllib.request
import urllib.response
from collections.abc import Iterable
from http.client import HTTPMessage, responses
from typing import Any

from componentize_py_types import Err

from . import _tls
from ._host import INTERFACES

_host: Any = INTERFACES.get("http")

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


def _refuse_tls_settings(url: str, settings: list[str]) -> None:
    """Raises ``ValueError``, because libraries retry an ``OSError``."""
    if settings and url.lower().startswith("https:"):
        raise ValueError(
            f"a plugin cannot change TLS settings ({', '.join(settings)}): "
            "the host makes the connection, and always verifies the server"
        )


def _open(handler: Any, request: urllib.request.Request) -> urllib.response.addinfourl:
    method, url = request.get_method(), request.full_url
    _refuse_tls_settings(url, _tls.unsupported_settings(getattr(handler, "_context", None)))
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


def _adapter_tls_settings(adapter: Any, verify: Any, cert: Any) -> list[str]:
    pool = adapter.poolmanager.connection_pool_kw
    settings = _tls.unsupported_settings(pool.get("ssl_context"))
    prefixes = ("assert_", "ca_", "cert_", "key_", "server_hostname", "ssl_")
    settings += [name for name in pool if name.startswith(prefixes) and name != "ssl_context"]
    # In a unit test, `requests` takes its default from the environment.
    defaults = (True, os.getenv("REQUESTS_CA_BUNDLE"), os.getenv("CURL_CA_BUNDLE"))
    if verify not in defaults and _tls.custom_authorities(verify) is not None:
        settings.append("verify")
    if cert:
        settings.append("cert")
    return settings


def _send_prepared(
    adapter: Any,
    request: Any,
    stream: Any = None,
    timeout: Any = None,
    verify: Any = True,
    cert: Any = None,
    proxies: Any = None,
) -> Any:
    _refuse_tls_settings(request.url, _adapter_tls_settings(adapter, verify, cert))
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


def _handle_request(transport: Any, request: Any) -> Any:
    httpx, url = sys.modules["httpx"], str(request.url)
    _refuse_tls_settings(url, _tls.unsupported_settings(transport._pool._ssl_context))
    timeout = request.extensions.get("timeout", {}).get("read")
    try:
        status, headers, body = _send(
            request.method, url, request.headers.multi_items(), request.read(), timeout
        )
    except OSError as error:
        kind = httpx.ReadTimeout if isinstance(error, TimeoutError) else httpx.ConnectError
        raise kind(str(error), request=request) from error
    encoded = [(name.encode(), value.encode()) for name, value in headers.items()]
    return httpx.Response(status, headers=encoded, stream=httpx.ByteStream(body))


def host_error(error: BaseException) -> Err[Any] | None:
    """The host's error, if ``error`` is how a library reports one."""
    wrappers = (OSError, getattr(sys.modules.get("httpx"), "TransportError", OSError))
    while isinstance(error, wrappers) and error.__cause__ is not None:
        error = error.__cause__
        if isinstance(error, Err):
            return error
    return None


def install() -> None:
    """Redirect the libraries that are loaded."""
    handlers: Any = urllib.request
    handlers.HTTPHandler.http_open = handlers.HTTPSHandler.https_open = _open
    if "requests" in sys.modules:
        sys.modules["requests"].adapters.HTTPAdapter.send = _send_prepared
    if "httpx" in sys.modules:
        sys.modules["httpx"].HTTPTransport.handle_request = _handle_request
