"""Serves ``http.exchange`` with the response of a test's ``http.send``."""

import zlib

from wit_world.imports import http
from wit_world.imports.types import ErrorKind

from . import CALL_BYTES, error

_GZIP_OR_ZLIB = 32 + zlib.MAX_WBITS


def _decompressed(body: bytes) -> bytes:
    try:
        body = zlib.decompress(body, _GZIP_OR_ZLIB)
    except zlib.error as reason:
        message = f"the request failed: cannot decompress the body: {reason}"
        raise error(ErrorKind.UNAVAILABLE, message) from None
    if len(body) > CALL_BYTES:
        raise error(ErrorKind.RESPONSE_TOO_LARGE, f"the response exceeds {CALL_BYTES} bytes")
    return body


def exchange(request: http.Request, options: http.Options) -> http.Exchanged:
    """Follows no redirect."""
    response = http.send(request)
    headers = {header.name.lower(): header.value.lower() for header in response.headers}
    is_compressed = headers.get("content-encoding") in ("gzip", "deflate")
    if options.decompress and is_compressed and response.body:
        response = http.Response(response.status, response.headers, _decompressed(response.body))
    return http.Exchanged(response, [])
