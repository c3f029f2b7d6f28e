"""Writes a daily CSV of storage use per stream name prefix."""

import csv
import io
from collections import defaultdict
from dataclasses import astuple, dataclass
from datetime import UTC, datetime

from aedile_plugin import (
    IDLE,
    Number,
    Plugin,
    Report,
    bucket,
    each,
    fields,
    labeled_metrics,
    streams,
)


@dataclass
class Total:
    streams: int = 0
    bytes: int = 0
    estimated: bool = False


def prefix_of(name: str | None, depth: int) -> str:
    if name is None:
        return "(unnamed)"
    return "/".join(name.split("/")[: depth + name.startswith("/")])


def as_text(cell: str) -> str:
    """Keep a spreadsheet from reading a name as a formula, a number or a date."""
    return cell if cell.startswith("/") or cell == "(unnamed)" else f"'{cell}"


class Maintenance(Plugin):
    def configure(self, json: str) -> dict[str, int]:
        return fields(json, {"depth": Number(1, 16, default=1)})

    def run(self, config: dict[str, int]) -> Report:
        totals: defaultdict[str, Total] = defaultdict(Total)
        for stream in each(streams.usage, lambda stream: stream.id):
            total = totals[prefix_of(stream.name, config["depth"])]
            total.streams += 1
            total.bytes += stream.bytes
            total.estimated |= stream.estimated

        text = io.StringIO()
        table = csv.writer(text, quoting=csv.QUOTE_NONNUMERIC)
        table.writerow(["prefix", "streams", "bytes", "estimated"])
        for prefix, total in sorted(totals.items()):
            table.writerow([as_text(prefix), *astuple(total)])
            labels = [labeled_metrics.Label("prefix", prefix)]
            labeled_metrics.gauge("bytes", labels, float(total.bytes))

        key, contents = f"{datetime.now(UTC):%Y-%m-%d}.csv", text.getvalue().encode()
        # Reading one extra byte detects a stored report that is longer.
        if bucket.get(key, 0, len(contents) + 1) == contents:
            return IDLE
        bucket.put(key, contents)
        return Report(f"wrote {len(totals)} prefixes to {key}", done=1, failed=0, more=False)
