"""{{name}}: a reminder that counts down the days until a task is due.

This starter shows configuration, a metric, state that survives a restart or a
failover, and a write that is safe to repeat.
"""

from typing import Any

from aedile_plugin import Number, Plugin, Report, Text, fields, get_json, job, metrics, set_json

DAY_MS = 24 * 60 * 60 * 1000


class Maintenance(Plugin):
    def configure(self, json: str) -> dict[str, Any]:
        """The plugin's configuration. Unknown keys are rejected."""
        known = {"task": Text(default="Rotate the API keys"), "days": Number(1, 3650, default=90)}
        return fields(json, known)

    def run(self, config: dict[str, Any]) -> Report:
        # Nothing stays in memory between ticks, so the start is kept in a key. It is written
        # only if it is missing, so a repeated tick does not restart the countdown.
        started = get_json("started")
        if started is None:
            started = job.now()
            set_json("started", started)

        left = config["days"] - max(job.now() - started, 0) // DAY_MS
        metrics.gauge("days_left", float(left))
        status = f"due in {left} days" if left > 0 else "due now"
        return Report(f"{config['task']}: {status}", done=1, failed=0, more=False)
