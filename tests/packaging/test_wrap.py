"""A package states what its binary needs, and a wrong binary is refused."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from containers import ROOT


def test_the_wheel_names_the_newest_glibc_that_the_binary_needs(packages):
    symbols = subprocess.check_output(["objdump", "--private-headers", os.environ["HQUEUE_BIN"]], text=True)
    newest = max(map(int, re.findall(r"GLIBC_2\.(\d+)", symbols)))
    [wheel] = packages.glob("hqueue_server-*.whl")
    assert f"manylinux_2_{newest}_" in wheel.name


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (b"", "is not an executable"),
        (b"#!/bin/sh\n", "is not an executable"),
        (b"\xcf\xfa\xed\xfe", "is not an executable"),
        (Path("/bin/true").read_bytes(), "not for aarch64-apple-darwin"),
    ],
    ids=["empty", "script", "truncated", "another platform"],
)
def test_a_wrong_binary_is_refused(content, error, tmp_path):
    (tmp_path / "hqueue").write_bytes(content)
    command = [ROOT / "scripts/lib/package/wrap", "wheels", tmp_path / "hqueue", os.devnull, "aarch64-apple-darwin", tmp_path / "packages"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert error in done.stderr
    assert not (tmp_path / "packages").exists()
