"""The services that `table.toml` and the recipes call.

It takes their shared key, prints its origins as JSON, and ends when its input is closed.
"""

import contextlib
import gzip
import hmac
import json
import socket
import sys
import threading
import time
import tomllib
import zlib
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

KEY = sys.argv[1]
TOKEN = "token-of-the-test-server"
ENCODERS = {
    "gzip": lambda body: gzip.compress(body, mtime=0),
    "deflate": zlib.compress,
    "raw": lambda body: zlib.compress(body, wbits=-15),
    # A stream with one uncompressed block.
    "br": lambda body: ((len(body) - 1) << 4 | 1 << 20).to_bytes(3, "little") + body + b"\3",
}
# Framing, and the defaults of a client.
UNCOMPARED = """
    accept accept-encoding accept-language connection content-length sec-fetch-mode
    transfer-encoding user-agent
"""
attempts: Counter[str] = Counter()
origins: dict[str, str] = {}


class Service(BaseHTTPRequestHandler):
    def serve(self) -> None:
        url = urlsplit(self.path)
        self.body, query = self.read_body(), parse_qsl(url.query, encoding="latin-1")
        authorization = self.headers["Authorization"]
        match url.path.split("/")[1:]:
            case ["table", language]:
                attempts.clear()
                table = tomllib.loads(Path(__file__).with_name("table.toml").read_text("utf-8"))
                rows = [it[language] | {"name": name} for name, it in table.items() if language in it]
                self.reply(200, json.dumps({"origins": origins, "rows": rows}).encode())
            case ["attempts", name]:
                self.reply(200, b"%d" % attempts[f"/{name}"])
            case ["chain", left] if left != "0":
                self.reply(302, b"", ("Location", str(int(left) - 1)))
            case ["signed"]:
                message = self.headers["X-Timestamp"].encode() + b"." + self.body
                signature = hmac.new(KEY.encode(), message, "sha256").hexdigest()
                self.reply(200 if self.headers["X-Signature"] == signature else 401, b"")
            case ["oauth", "token"]:
                expected = {"grant_type": "client_credentials", "client_id": "orders"}
                is_valid = dict(parse_qsl(self.body.decode())) == expected | {"client_secret": KEY}
                self.reply(200 if is_valid else 401, json.dumps({"access_token": TOKEN}).encode())
            case ["v1", "invoices"]:
                self.reply(200 if authorization == f"Bearer {TOKEN}" else 401, b"[{}, {}]")
            case _:
                attempts[url.path] += 1
                is_over = attempts[url.path] > float(dict(query).get("times", "inf"))
                self.behave([] if is_over else query)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_PROPFIND = serve

    def behave(self, query: list[tuple[str, str]]) -> None:
        """Answer as the query says. `table.toml` lists the parameters."""
        options = dict(query)
        time.sleep(float(options.get("delay", 0)))
        if "drop" in options:
            return
        body = options.get("body", self.echo()).encode("latin-1") * int(options.get("repeat", 1))
        if "show" in options:
            body = self.headers.get(options["show"], "none").encode("latin-1")
        if "encode" in options:
            body = ENCODERS[options["encode"]](body)
        headers = [(name, value) for name, value in query if name[0].isupper()]
        self.reply(int(options.get("status", 200)), body, *headers)

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
            body += chunk
        return body

    def echo(self) -> str:
        headers = sorted((name.lower(), value) for name, value in self.headers.items())
        headers = [it for it in headers if it[0] not in UNCOMPARED.split()]
        text = json.dumps([self.command, self.path, headers, self.body.decode("latin-1")])
        boundary = self.headers.get_boundary()
        return text.replace(boundary, "BOUNDARY") if boundary else text

    def reply(self, status: int, body: bytes, *headers: tuple[str, str]) -> None:
        body = b"" if status in (204, 304) else body
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        if "Content-Length" not in dict(headers):
            self.send_header("Content-Length", str(len(body)))
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)


for label in ("A", "B", "SECRET", "UNLISTED"):
    server = ThreadingHTTPServer(("127.0.0.1", 0), Service)
    origins[label] = f"http://127.0.0.1:{server.server_port}"
    threading.Thread(target=server.serve_forever, daemon=True).start()
# A port that is bound without a listener refuses connections.
with socket.socket() as reserved:
    reserved.bind(("127.0.0.1", 0))
    origins["DOWN"] = f"http://127.0.0.1:{reserved.getsockname()[1]}"
    print(json.dumps(origins), flush=True)
    sys.stdin.read()
