#!/usr/bin/env python3
"""Prints the name of each test binary in the workspace, for `cargo test --test`."""

import json
import subprocess


def main() -> None:
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"])
    for package in json.loads(metadata)["packages"]:
        for target in package["targets"]:
            if "test" in target["kind"]:
                print(target["name"])


if __name__ == "__main__":
    main()
