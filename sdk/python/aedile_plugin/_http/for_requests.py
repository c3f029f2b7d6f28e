"""Connects ``requests`` to the host."""

import io
import os
import sys
import zlib
from types import SimpleNamespace
from typing import Any

from .. import _tls
from .exchange import (
    Cause,
    Received,
    cause_of,
    read_body,
    refuse_tls_settings,
    send,
    warn,
    without_login,
)

_EXCEPTIONS = {
    Cause.TIMEOUT: "ReadTimeout",
    Cause.BROKEN_BODY: "ChunkedEncodingError",
    Cause.ENCODING: "ContentDecodingError",
}
_GZIP_FORMAT = 16 + zlib.MAX_WBITS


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


def _seconds(timeout: Any) -> float | None:
    """One limit for the whole exchange."""
    limits = sys.modules["urllib3"].Timeout
    if isinstance(timeout, limits):
        timeout = timeout.total or (timeout.connect_timeout, timeout.read_timeout)
    connect, read = timeout if isinstance(timeout, tuple) else (None, timeout)
    # This raises the library's error for an invalid value.
    limits(connect=connect, read=read)
    if not isinstance(read, (int, float)):
        return None
    return read + connect if isinstance(connect, (int, float)) else read


def _raw(received: Received, retries: Any, stream: bool) -> Any:
    """The response as ``urllib3`` has it. The host has already decompressed the body."""
    body, outdated = received.body, ["content-length", "transfer-encoding"]
    if stream and body and received.headers["content-encoding"] == "gzip":
        # Code that reads `response.raw` expects to decompress it.
        body = zlib.compress(body, 1, _GZIP_FORMAT)
    else:
        outdated.append("content-encoding")
    return sys.modules["urllib3"].HTTPResponse(
        io.BytesIO(body),
        headers=[it for it in received.headers.items() if it[0].lower() not in outdated],
        status=received.status,
        version=11,
        reason=received.reason,
        preload_content=False,
        decode_content=False,
        retries=retries,
        # The cookie jar reads these headers.
        original_response=SimpleNamespace(
            msg=received.headers, isclosed=lambda: True, close=lambda: None
        ),
    )


def _after_error(retries: Any, request: Any, error: OSError) -> Any:
    """The retries that remain. Raises the library's exception if the request cannot be repeated."""
    errors, cause = sys.modules["urllib3"].exceptions, cause_of(error)
    exception = _EXCEPTIONS.get(cause, "ConnectionError")
    if cause in (Cause.CONNECT, Cause.TIMEOUT, Cause.NO_RESPONSE):
        # `Retry` tells only these two kinds apart.
        kind = errors.ConnectTimeoutError if cause is Cause.CONNECT else errors.ProtocolError
        try:
            return retries.increment(request.method, request.path_url, error=kind(str(error)))
        except errors.MaxRetryError:
            exception = "ConnectionError"
        except kind:
            pass
    raise getattr(sys.modules["requests"].exceptions, exception)(error, request=request) from error


def _after_response(retries: Any, request: Any, raw: Any) -> Any:
    """The retries that remain, or ``None`` if this response is the last."""
    if not retries.is_retry(request.method, raw.status, bool(raw.headers.get("retry-after"))):
        return None
    try:
        return retries.increment(request.method, request.path_url, response=raw)
    except sys.modules["urllib3"].exceptions.MaxRetryError as error:
        if not retries.raise_on_status:
            return None
        # Unlike the whole error, its reason has no URL, which may be a secret.
        raise sys.modules["requests"].exceptions.RetryError(error.reason, request=request) from None


def _send_prepared(
    adapter: Any,
    request: Any,
    stream: bool = False,
    timeout: Any = None,
    verify: Any = True,
    cert: Any = None,
    proxies: Any = None,
) -> Any:
    refuse_tls_settings(request.url, _adapter_tls_settings(adapter, verify, cert))
    proxy = sys.modules["requests"].utils.select_proxy(request.url, proxies)
    if proxy and proxy not in os.environ.values():
        warn("proxies are ignored")
    adapter.add_headers(
        request, stream=stream, timeout=timeout, verify=verify, cert=cert, proxies=proxies
    )
    url, headers = without_login(request.url), request.headers.items()
    body, seconds, retries = read_body(request.body), _seconds(timeout), adapter.max_retries
    while True:
        try:
            received = send(request.method, url, headers, body, seconds, decompress=True)
        except OSError as error:
            retries = _after_error(retries, request, error)
            retries.sleep()
            continue
        raw = _raw(received, retries, stream)
        retries = _after_response(retries, request, raw)
        if retries is None:
            break
        retries.sleep(raw)
    response = adapter.build_response(request, raw)
    for name in received.headers:
        response.headers.setdefault(name, received.headers[name])
    return response


def install() -> None:
    sys.modules["requests"].adapters.HTTPAdapter.send = _send_prepared
