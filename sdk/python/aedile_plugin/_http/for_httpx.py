"""Connects the synchronous client of ``httpx`` to the host."""

import functools
import sys
import time
from collections.abc import Callable
from typing import Any

from .. import _tls
from .exchange import Cause, Received, cause_of, refuse_tls_settings, send, warn, without_login

_EXCEPTIONS = {Cause.TIMEOUT: "ReadTimeout", Cause.ENCODING: "DecodingError"}
_FUNCTIONS = ("request", "stream", "get", "options", "head", "post", "put", "patch", "delete")
_FIRST_BACKOFF_SECONDS = 0.5


def _send(request: Any, retries: int) -> Received:
    """Like the library's transport, this repeats only a failure to connect."""
    url, headers, body = without_login(str(request.url)), request.headers.raw, request.read()
    headers = [(name.lower(), value) for name, value in headers]
    timeout, backoff = request.extensions.get("timeout", {}).get("read"), 0.0
    while True:
        try:
            return send(request.method, url, headers, body, timeout, decompress=True)
        except OSError as error:
            cause = cause_of(error)
            if cause is not Cause.CONNECT or retries <= 0:
                kind = getattr(sys.modules["httpx"], _EXCEPTIONS.get(cause, "ConnectError"))
                raise kind(str(error), request=request) from error
        time.sleep(backoff)
        retries, backoff = retries - 1, 2 * backoff or _FIRST_BACKOFF_SECONDS


def _handle_request(transport: Any, request: Any) -> Any:
    httpx, pool = sys.modules["httpx"], transport._pool
    refuse_tls_settings(str(request.url), _tls.unsupported_settings(pool._ssl_context))
    if hasattr(pool, "_proxy_url"):
        warn("proxies are ignored")
    received = _send(request, pool._retries)
    headers = [(name.encode(), value.encode()) for name, value in received.headers.items()]
    response = httpx.Response(
        received.status, headers=headers, stream=httpx.ByteStream(received.body)
    )
    # The host has already decompressed the body.
    response._decoder = httpx._decoders.IdentityDecoder()
    return response


def _following(usual: Callable[..., Any], unset: object) -> Callable[..., Any]:
    """``Client.send``, except that it follows redirects unless the request itself declines."""

    def send_following(
        client: Any, request: Any, *, follow_redirects: Any = unset, **options: Any
    ) -> Any:
        if follow_redirects is not unset or client.follow_redirects:
            return usual(client, request, follow_redirects=follow_redirects, **options)
        response = usual(client, request, follow_redirects=True, **options)
        if any(earlier.is_redirect for earlier in response.history):
            warn("httpx followed a redirect; pass follow_redirects with the request to choose")
        return response

    return send_following


@functools.cache
def _follow_by_default(httpx: Any) -> None:
    """Plugins that were written for ``http.send`` rely on this."""
    httpx.Client.send = _following(httpx.Client.send, httpx.USE_CLIENT_DEFAULT)
    for name in _FUNCTIONS:
        function = getattr(httpx._api, name)
        defaults = getattr(function, "__wrapped__", function).__kwdefaults__
        defaults["follow_redirects"] = httpx.USE_CLIENT_DEFAULT


def install() -> None:
    httpx = sys.modules["httpx"]
    httpx.HTTPTransport.handle_request = _handle_request
    _follow_by_default(httpx)
