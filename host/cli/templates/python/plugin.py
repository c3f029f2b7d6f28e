"""{{name}}: counts the keys that begin with a prefix, and records each change.

This starter shows configuration, a metric, state that survives failover, and
idempotent writes. The default prefix ``/`` matches PicoMQ's stream names.
"""

from aedile_plugin import IDLE, Plugin, Report, Text, each, fields, get_json, metrics, set_json, state


class Maintenance(Plugin):
    def configure(self, json: str) -> dict:
        """The plugin's configuration. Unknown keys are rejected."""
        config = fields(json, {"prefix": Text(default="/")})
        if not config["prefix"]:
            raise ValueError("configuration: prefix must not be empty")
        return config

    def run(self, config: dict) -> Report:
        prefix = config["prefix"]
        pages = each(lambda after, limit: state.kv_keys(prefix, after, limit), lambda key: key)
        keys = sum(1 for _ in pages)
        metrics.gauge("keys", float(keys))
        # Persist the count under the plugin's own prefix. Skip unchanged values,
        # because every write appends to the metadata log.
        if get_json("keys") == keys:
            return IDLE
        set_json("keys", keys)
        return Report(f"{keys} keys begin with {prefix}", done=1, failed=0, more=False)
