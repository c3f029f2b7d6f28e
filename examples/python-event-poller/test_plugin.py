"""Runs the plugin natively, against the SDK's fake host."""

import json
import unittest
from pathlib import Path

from aedile_testing import FakeHost

# isort: split
from aedile_plugin import Reject, Retry
from plugin import Maintenance
from wit_world.imports.http import Response

URL = "https://api.example.com/events"


class PollerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.host = FakeHost("event-poller", {"url": URL})

    def test_overlapping_pages_count_each_event_once(self) -> None:
        lines = Path(__file__).with_name("responses.jsonl").read_text().splitlines()
        pages = {it["url"]: json.dumps(it["body"]).encode() for it in map(json.loads, lines)}
        self.host.functions["http.send"] = lambda request: Response(200, [], pages[request.url])
        self.assertEqual([Maintenance().tick().done for _ in range(3)], [2, 1, 0])
        self.assertEqual(
            json.loads(self.host.kv["aedile/kv/event-poller/progress"]),
            {"cursor": 3, "counts": {"signup": 1, "order": 2}},
        )

    def assert_fails(self, status: int, body: bytes, failure: type[Exception]) -> None:
        self.host.functions["http.send"] = lambda _request: Response(status, [], body)
        with self.assertRaises(Exception) as raised:
            Maintenance().tick()
        self.assertIsInstance(raised.exception.__cause__, failure)
        self.assertEqual(self.host.kv, {})

    def test_a_busy_service_is_retried(self) -> None:
        self.assert_fails(429, b"", Retry)
        self.assert_fails(503, b"", Retry)

    def test_a_wrong_answer_is_rejected(self) -> None:
        self.assert_fails(404, b"[]", Reject)
        self.assert_fails(200, b"<html>", Reject)
        self.assert_fails(200, b'[{"id": 1, "type": "order"}, {"id": 2}]', Reject)

    def test_the_url_is_required(self) -> None:
        with self.assertRaisesRegex(ValueError, "url must"):
            Maintenance().configure("{}")
