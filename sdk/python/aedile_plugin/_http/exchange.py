"""One request to the host, without redirects or retries."""

import enum
import functools
import re
import string
from collections.abc import Iterable
from dataclasses import dataclass
from http.client import HTTPMessage, responses
from typing import Any
from urllib.parse import quote, urlsplit

from componentize_py_types import Err
from wit_world.imports.logging import Level, log

from .._host import INTERFACES

_host: Any = INTERFACES.get("http")

# The host sets these itself.
_FRAMING = ("connection", "content-length", "host", "transfer-encoding")
# The host reduces this to the tick's remaining time.
_UNLIMITED_MS = 2**32 - 1

Headers = Iterable[tuple[str | bytes, Any]]


class Cause(enum.Enum):
    """Why a request failed."""

    CONNECT = enum.auto()
    TIMEOUT = enum.auto()
    NO_RESPONSE = enum.auto()
    BROKEN_BODY = enum.auto()
    ENCODING = enum.auto()
    # A rule or limit of the host, which a retry would meet again.
    REFUSED = enum.auto()


# The host reports all of these as `unavailable`.
_CAUSES = {
    "failed: cannot connect": Cause.CONNECT,
    "failed: cannot read the body": Cause.BROKEN_BODY,
    "failed: cannot decompress the body": Cause.ENCODING,
}


def cause_of(error: OSError) -> Cause:
    """Classify an error of ``send``."""
    if isinstance(error, TimeoutError):
        return Cause.TIMEOUT
    if not isinstance(error, ConnectionError):
        return Cause.REFUSED
    return next((it for words, it in _CAUSES.items() if words in str(error)), Cause.NO_RESPONSE)


@dataclass
class Received:
    """A complete response."""

    status: int
    headers: HTTPMessage
    body: bytes

    @property
    def reason(self) -> str:
        return responses.get(self.status, "")


@functools.cache
def warn(text: str) -> None:
    """Report a difference from the library's usual behaviour, once in a tick."""
    log(Level.WARN, f"HTTP: {text}")


def refuse_tls_settings(url: str, settings: list[str]) -> None:
    """Raises ``ValueError``, because libraries retry an ``OSError``."""
    if settings and url.lower().startswith("https:"):
        raise ValueError(
            f"a plugin cannot change TLS settings ({', '.join(settings)}): "
            "the host makes the connection, and always verifies the server"
        )


def without_login(url: str) -> str:
    """For a library that has turned the URL's login into a header."""
    return re.sub(r"^(\w+://)[^/?#\\]*@", r"\1", url)


def read_body(body: Any) -> bytes:
    """The bytes of text, a buffer, a file or an iterable of pieces."""
    if hasattr(body, "read"):
        body = body.read()
    if isinstance(body, str):
        return body.encode()
    try:
        return bytes(memoryview(body))
    except TypeError:
        return b"".join(piece.encode() if isinstance(piece, str) else piece for piece in body or [])


def _header_value(name: str, value: Any) -> str:
    if isinstance(value, (bytes, bytearray)):
        try:
            return value.decode()
        except UnicodeDecodeError:
            value = value.decode("latin-1")
    if not str(value).isascii():
        warn(f"the header {name} is sent as UTF-8, not Latin-1")
    return str(value)


def _listed(headers: Headers, url: str, decompress: bool) -> list[Any]:
    listed = []
    for given, raw in headers:
        name = given.decode("latin-1") if isinstance(given, bytes) else given
        key, value = name.lower(), _header_value(name, raw)
        if key == "host" and value.lower() != urlsplit(url).netloc.lower():
            warn("the header Host is ignored")
        # In place of the library's default, the host asks for what it can decompress.
        is_default = decompress and key == "accept-encoding" and value.startswith("gzip, deflate")
        if key not in _FRAMING and not is_default:
            listed.append(_host.Header(name, value))
    return listed


def send(
    method: str, url: str, headers: Headers, body: bytes, timeout: Any, *, decompress: bool
) -> Received:
    """Raises ``OSError`` if there is no complete response. ``timeout`` is in seconds."""
    if not hasattr(_host, "exchange"):
        raise OSError("HTTP requests need the grant http.send in manifest.json")
    timeout_ms = _UNLIMITED_MS
    if isinstance(timeout, (int, float)):
        timeout_ms = max(1, int(min(timeout * 1000, _UNLIMITED_MS)))
    request = _host.Request(method, url, _listed(headers, url, decompress), body, timeout_ms)
    options = _host.Options(_host.Redirects.MANUAL, decompress)
    try:
        response = _host.exchange(request, options).response
    except Err as error:
        kinds = {"TIMEOUT": TimeoutError, "UNAVAILABLE": ConnectionError}
        raise kinds.get(error.value.kind.name, OSError)(error.value.message) from error
    message = HTTPMessage()
    for header in response.headers:
        value = header.value
        if header.name == "location":
            # The libraries would take it for Latin-1.
            value = quote(value, safe=string.punctuation + " ")
        message[header.name] = value
    return Received(response.status, message, response.body)
