"""Runs rustc with the crates that the Rust SDK's tests can use, from the workspace's test build: rustc.py ARGUMENT...

A Cargo package outside the workspace would select other features, and so would build every dependency a second time.
"""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

SDK = "hqueue"


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True).strip()


def build_libraries() -> dict[str, list[Path]]:
    """Brings the test build up to date, and returns its libraries by package id."""
    libraries: dict[str, list[Path]] = defaultdict(list)
    messages = output("cargo", "test", "--workspace", "--locked", "--no-run", "--test=sdk", "--message-format=json-render-diagnostics")
    for message in map(json.loads, messages.splitlines()):
        if message["reason"] == "compiler-artifact" and {"lib", "proc-macro"} & set(message["target"]["kind"]):
            libraries[message["package_id"]].append(Path(message["filenames"][0]))
    return libraries


def main() -> int:
    libraries = build_libraries()
    host = output("rustc", "--print=host-tuple")
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    package = next(each for each in metadata["packages"] if each["name"] == SDK)
    node = next(each for each in metadata["resolve"]["nodes"] if each["id"] == package["id"])
    crates = {dependency["name"]: dependency["pkg"] for dependency in node["deps"]}
    crates[SDK] = package["id"]

    # Released code cannot be changed, so its warnings are of no use.
    command = ["rustc", f"--edition={package['edition']}", "--cap-lints=allow"]
    # Cargo puts each library into a directory of its own.
    command += [f"-Ldependency={build.parent}" for builds in libraries.values() for build in builds]
    for name, package_id in crates.items():
        builds = libraries[package_id]
        if len(builds) != 1:
            sys.exit(f"expected one build of the crate {name}, but Cargo reports {len(builds)}")
        command.append(f"--extern={name}={builds[0]}")
    return subprocess.call([*command, *sys.argv[1:]])


if __name__ == "__main__":
    sys.exit(main())
