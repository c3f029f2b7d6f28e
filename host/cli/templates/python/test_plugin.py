import unittest

from vendor.aedile_testing import FakeHost

# isort: split
from plugin import Maintenance


class PluginTest(unittest.TestCase):
    def test_records_the_count_once(self) -> None:
        host = FakeHost("{{name}}", {"prefix": "/logs/"})
        host.kv.update({"/logs/a": b"", "/logs/b": b"", "/orders": b""})
        Maintenance().tick()
        Maintenance().tick()
        self.assertEqual(host.kv["aedile/kv/{{name}}/keys"], b"2")
        self.assertEqual(host.metrics["keys"], 2)
        self.assertEqual(host.commands, 1)

    def test_rejects_an_empty_prefix(self) -> None:
        with self.assertRaisesRegex(ValueError, "must not be empty"):
            Maintenance().configure('{"prefix": ""}')
