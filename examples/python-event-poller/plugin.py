"""Polls a JSON service and counts its events by type."""

from json import load
from urllib.error import HTTPError
from urllib.request import urlopen

from aedile_plugin import IDLE, Plugin, Reject, Report, Retry, Text, fields, get_json, set_json


def events_after(url: str, cursor: int) -> dict[int, str]:
    """Return the type of each new event in the next page, by id."""
    separator = "&" if "?" in url else "?"
    try:
        with urlopen(f"{url}{separator}after={cursor}", timeout=10) as response:
            return {event["id"]: event["type"] for event in load(response) if event["id"] > cursor}
    except HTTPError as error:
        failure = Retry if error.code == 429 or error.code >= 500 else Reject
        raise failure(f"the service answered {error.code}") from error
    except (KeyError, TypeError, ValueError) as error:
        raise Reject("expected a JSON list of events, each with an id and a type") from error


class Maintenance(Plugin):
    def configure(self, json: str) -> str:
        url: str = fields(json, {"url": Text(default="")})["url"]
        if not url.startswith(("http://", "https://")):
            raise ValueError("configuration: url must start with http:// or https://")
        return url

    def run(self, config: str) -> Report:
        progress = get_json("progress", {"cursor": 0, "counts": {}})
        events = events_after(config, progress["cursor"])
        if not events:
            return IDLE
        counts = progress["counts"]
        for kind in events.values():
            counts[kind] = counts.get(kind, 0) + 1
        # One write stores both, so a tick that is repeated cannot count an event twice.
        set_json("progress", {"cursor": max(events), "counts": counts})
        return Report(f"counted up to event {max(events)}", done=len(events), failed=0, more=True)
