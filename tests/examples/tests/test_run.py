"""`run.current` in the fake host and in the build. This file is copied into a new project."""

import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

from vendor.aedile_testing import FakeHost

# isort: split
from aedile_plugin import run

with patch.object(sys, "path", ["vendor/aedile_plugin", *sys.path]):
    from _run_usage import uses_current_run

USER = "from aedile_plugin import run\nrun.current()"
LIBRARIES = {
    "project/parts/helper.py": USER,
    "packages/shared.py": USER,
    "packages/unrelated.py": "cursor.current()",
}


def is_detected(source: str) -> bool:
    with tempfile.TemporaryDirectory() as folder:
        for name, text in {**LIBRARIES, "project/plugin.py": source}.items():
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        with patch.object(sys, "path", [f"{folder}/packages", *sys.path]):
            return uses_current_run(Path(folder, "project/plugin.py"))


class RunTest(unittest.TestCase):
    def test_a_test_chooses_the_run(self) -> None:
        host = FakeHost("job")
        first = run.current()
        host.current_run.id = "second"
        host.current_run.trigger = run.Trigger.REQUEST
        host.current_run.scheduled_at = None
        self.assertEqual(first, run.Info("dry-run", run.Trigger.SCHEDULE, host.now))
        self.assertEqual(run.current(), run.Info("second", run.Trigger.REQUEST, None))

    def test_the_build_includes_it_only_if_it_is_used(self) -> None:
        for source, expected in [
            ("from aedile_plugin import run\nread = run.current", True),
            ("from aedile_plugin import run as other\nother.current()", True),
            ("from wit_world.imports.run import (\n Info,\n current as read,\n)", True),
            ("def key():\n    from parts import helper", True),
            ("import shared", True),
            ("import json, missing, unrelated", False),
            ("from aedile_plugin import run\nself.current = run.input()", False),
        ]:
            with self.subTest(source):
                self.assertEqual(is_detected(source), expected)
