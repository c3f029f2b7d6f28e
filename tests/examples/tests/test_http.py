"""`urllib` against the fake host. This file is copied into a new Python project."""

import unittest
import urllib.error
import urllib.request

from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import IDLE, Plugin
from componentize_py_types import Err
from wit_world.imports import http, types


class Poster(Plugin):
    def run(self, config):
        with urllib.request.urlopen("https://hooks.example/a", b"ping", timeout=2) as response:
            self.received = (response.status, response.headers["X-Id"], response.read())
        return IDLE


class UrllibTest(unittest.TestCase):
    def test_request_and_response_are_translated(self):
        sent, plugin = [], Poster()

        def send(request):
            sent.append((request.method, request.url, request.body, request.timeout_ms))
            self.assertNotIn("host", [header.name.lower() for header in request.headers])
            return http.Response(200, [http.Header("x-id", "7")], b"pong")

        FakeHost("poster").functions["http.send"] = send
        plugin.tick()
        self.assertEqual(sent, [("POST", "https://hooks.example/a", b"ping", 2000)])
        self.assertEqual(plugin.received, (200, "7", b"pong"))

    def test_uncaught_timeout_is_retried(self):
        def send(_request):
            raise Err(types.CallError(types.ErrorKind.TIMEOUT, "too slow"))

        FakeHost("poster").functions["http.send"] = send
        with self.assertRaises(Err) as raised:
            Poster().tick()
        self.assertEqual(raised.exception.value.value.reason, "too slow")
