"""HTTP, secrets and health in the fake host. This file is copied into a new Python project."""

import gzip
import unittest

import requests
from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import IDLE, Err, Plugin, health, http, secrets, types


class Reader(Plugin):
    def run(self, config: object) -> object:
        self.received = requests.get("https://hooks.example").json()
        return IDLE


class ServicesTest(unittest.TestCase):
    def test_a_fake_send_answers_requests_within_the_size_limit(self) -> None:
        plugin, headers = Reader(), [http.Header("content-encoding", "gzip")]
        response = http.Response(200, headers, gzip.compress(b"[1]"))
        FakeHost("job").functions["http.send"] = lambda _: response
        plugin.tick()
        self.assertEqual(plugin.received, [1])
        response.body = gzip.compress(bytes(2 << 20))
        with self.assertRaises(Err) as raised:
            plugin.tick()
        self.assertEqual(type(raised.exception.value).__name__, "Failure_Reject")

    def test_only_a_listed_secret_can_be_read(self) -> None:
        FakeHost("job").secrets["key"] = "value"
        self.assertEqual(secrets.get("key"), "value")
        with self.assertRaises(Err) as raised:
            secrets.get("other")
        self.assertEqual(raised.exception.value.kind, types.ErrorKind.NOT_CONFIGURED)

    def test_health_is_paged_by_name(self) -> None:
        host = FakeHost("job")
        second, first = host.add_job("b", "failing", reason="down"), host.add_job("a")
        self.assertEqual([health.jobs(None, 1), health.jobs("a", 10)], [[first], [second]])
