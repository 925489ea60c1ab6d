"""Compiles tests from outside the workspace against its test build.

A Cargo package outside the workspace would select other features, and so would build every dependency a second time.
"""

import json
import subprocess
from collections import defaultdict
from pathlib import Path

from release import ROOT, run_suite


def output(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


def build_libraries() -> dict[str, list[Path]]:
    """Brings the test build up to date, and returns its libraries by package id."""
    libraries: dict[str, list[Path]] = defaultdict(list)
    targets = ["--test=sdk", "--test=docs"]
    messages = output("cargo", "test", "--workspace", "--locked", "--no-run", *targets, "--message-format=json-render-diagnostics")
    for message in map(json.loads, messages.splitlines()):
        if message["reason"] == "compiler-artifact" and {"lib", "proc-macro"} & set(message["target"]["kind"]):
            libraries[message["package_id"]].append(Path(message["filenames"][0]))
    return libraries


def compile_tests(package_name: str, directory: Path, main: str) -> Path:
    """Compiles the file `main` as a test of the package, of which `directory` is a copy. Returns the program."""
    libraries = build_libraries()
    host = output("rustc", "--print=host-tuple")
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    package = next(each for each in metadata["packages"] if each["name"] == package_name)
    node = next(each for each in metadata["resolve"]["nodes"] if each["id"] == package["id"])
    crates = {dependency["name"]: dependency["pkg"] for dependency in node["deps"]}
    crates[package_name.replace("-", "_")] = package["id"]

    program = (directory / main).with_suffix("")
    # The release's code cannot be changed, so its warnings are of no use.
    command = ["rustc", "--test", directory / main, "-o", program, f"--edition={package['edition']}", "--cap-lints=allow"]
    # Cargo puts each library into a directory of its own.
    command += [f"-Ldependency={build.parent}" for builds in libraries.values() for build in builds]
    for name, package_id in crates.items():
        [library] = libraries[package_id]
        command.append(f"--extern={name}={library}")
    run_suite(command, ROOT, CARGO_MANIFEST_DIR=directory)
    return program
