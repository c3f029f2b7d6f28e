"""`run.current` in the fake host. This file is copied into a new project."""

import unittest

from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import run


class RunTest(unittest.TestCase):
    def test_a_test_chooses_the_run(self) -> None:
        host = FakeHost("job")
        first = run.current()
        host.current_run.id = "second"
        host.current_run.trigger = run.Trigger.REQUEST
        host.current_run.scheduled_at = None
        self.assertEqual(first, run.Info("dry-run", run.Trigger.SCHEDULE, host.now))
        self.assertEqual(run.current(), run.Info("second", run.Trigger.REQUEST, None))
