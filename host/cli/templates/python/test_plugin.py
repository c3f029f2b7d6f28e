import unittest

from vendor.aedile_testing import FakeHost

# isort: split
from plugin import DAY_MS, Maintenance


class PluginTest(unittest.TestCase):
    def test_counts_down_from_the_first_tick(self) -> None:
        host = FakeHost("{{name}}", {"task": "Renew", "days": 7})
        self.assertEqual(Maintenance().tick().summary, "Renew: due in 7 days")
        host.now += 7 * DAY_MS
        self.assertEqual(Maintenance().tick().summary, "Renew: due now")
        self.assertEqual(host.metrics["days_left"], 0)
        self.assertEqual(host.commands, 1, "the start is written once")

    def test_rejects_zero_days(self) -> None:
        with self.assertRaisesRegex(ValueError, "days must be"):
            Maintenance().configure('{"days": 0}')
