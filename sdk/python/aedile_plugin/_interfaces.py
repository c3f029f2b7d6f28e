# Generated from the host's function table by `make generated`; do not edit.
"""The interfaces, for type checkers. A module has only those that it asks for."""

from wit_world.imports import (
    backup,
    bucket,
    commands,
    health,
    http,
    job,
    labeled_metrics,
    logging,
    metrics,
    nodes,
    records,
    run,
    secrets,
    state,
    storage,
    streams,
    uploads,
    versions,
)

__all__ = [
    "backup",
    "bucket",
    "commands",
    "health",
    "http",
    "job",
    "labeled_metrics",
    "logging",
    "metrics",
    "nodes",
    "records",
    "run",
    "secrets",
    "state",
    "storage",
    "streams",
    "uploads",
    "versions",
]
