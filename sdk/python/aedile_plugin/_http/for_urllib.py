"""Connects ``urllib.request`` to the host."""

import io
import socket
import urllib.request
from typing import Any
from urllib.error import URLError
from urllib.parse import urlsplit
from urllib.request import HTTPRedirectHandler, Request
from urllib.response import addinfourl

from .. import _tls
from .exchange import Received, read_body, refuse_tls_settings, send, warn

_usual_redirect = HTTPRedirectHandler.redirect_request


class _Response(addinfourl):
    """Adds what ``http.client.HTTPResponse`` has."""

    version = 11

    def __init__(self, url: str, received: Received) -> None:
        super().__init__(io.BytesIO(received.body), received.headers, url, received.status)
        self.msg = self.reason = received.reason

    def getheader(self, name: str, default: Any = None) -> Any:
        values = self.headers.get_all(name)
        return ", ".join(values) if values else default

    def getheaders(self) -> list[tuple[str, str]]:
        return self.headers.items()


def _open(handler: Any, request: Request) -> _Response:
    method, url = request.get_method(), request.full_url
    refuse_tls_settings(url, _tls.unsupported_settings(getattr(handler, "_context", None)))
    if request.host != Request(url).host:
        warn("proxies are ignored")
    is_given = request.timeout is None or isinstance(request.timeout, (int, float))
    timeout = request.timeout if is_given else socket.getdefaulttimeout()
    body = read_body(request.data)
    if not isinstance(request.data, (bytes, type(None))):
        # A redirect may need it again.
        request.data = body
    try:
        received = send(method, url, request.header_items(), body, timeout, decompress=False)
    except OSError as error:
        raise URLError(error) from error
    return _Response(url, received)


def _redirect(
    self: Any, req: Request, fp: Any, code: int, msg: str, headers: Any, newurl: str
) -> Request | None:
    """Follow what ``http.send`` follows, and keep credentials from other origins as it does."""
    method = req.get_method()
    if method in ("GET", "HEAD") or (method == "POST" and code <= 303):
        new = _usual_redirect(self, req, fp, code, msg, headers, newurl)
    else:
        warn(f"urllib follows a {code} redirect of a {method} request, which fails elsewhere")
        new = Request(newurl, req.data, req.headers, method=method)
        if code == 303:
            new.method, new.data = "GET", None
    if new and urlsplit(newurl)[:2] != urlsplit(req.full_url)[:2]:
        new.remove_header("Authorization")
        new.remove_header("Cookie")
    return new


def install() -> None:
    handlers: Any = urllib.request
    handlers.HTTPHandler.http_open = handlers.HTTPSHandler.https_open = _open
    handlers.HTTPRedirectHandler.redirect_request = _redirect
