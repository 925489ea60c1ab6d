"""The notices cover what the binary links, and a dependency without a licence text is refused."""

import subprocess
import sys
from pathlib import Path

import pytest
from containers import ROOT

SCRIPT = "scripts/lib/package/notices.py"
DEPENDENCIES = """
[workspace]
[dependencies]
linked.path = "../linked"
[dev-dependencies]
for-tests.path = "../for-tests"
[build-dependencies]
for-builds.path = "../for-builds"
[target.'cfg(target_os = "macos")'.dependencies]
for-macos.path = "../for-macos"
"""


def write_crate(directory: Path, dependencies: str = "") -> None:
    (directory / "src").mkdir(parents=True)
    (directory / "src/lib.rs").touch()
    (directory / "LICENSE").write_text(f"The terms of {directory.name}")
    (directory / "Cargo.toml").write_text(f'[package]\nname = "{directory.name}"\nversion = "1.0.0"\nlicense = "MIT"\n{dependencies}')


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in ("linked", "for-tests", "for-builds", "for-macos"):
        write_crate(tmp_path / name)
    (tmp_path / "linked/src/COPYING").write_text("The terms of bundled")
    checkout = tmp_path / "hqueue-cli"
    write_crate(checkout, DEPENDENCIES)
    files = [SCRIPT, "packaging/licenses", "console/dist/app.js", "console/package-lock.json"]
    subprocess.run(["cp", "-r", "--parents", *files, checkout], cwd=ROOT, check=True)
    subprocess.run(["cargo", "generate-lockfile", "--quiet", "--offline"], cwd=checkout, check=True)
    return checkout


def collect(checkout: Path, triple: str = "x86_64-unknown-linux-gnu", code: int = 0) -> str:
    done = subprocess.run([sys.executable, checkout / SCRIPT, triple], capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return done.stderr if code else done.stdout


@pytest.mark.parametrize(
    ("triple", "expected"),
    [("x86_64-unknown-linux-gnu", {"linked", "bundled"}), ("aarch64-apple-darwin", {"linked", "bundled", "for-macos"})],
)
def test_only_what_the_target_links_is_listed(checkout: Path, triple: str, expected: set[str]) -> None:
    lines = collect(checkout, triple).splitlines()
    assert {line.split()[-1] for line in lines if line.startswith("The terms of ")} == expected


def test_a_crate_without_a_text_is_refused_until_one_is_supplied(checkout: Path) -> None:
    (checkout.parent / "linked/LICENSE").unlink()
    supplied = "packaging/licenses/linked-1.0.0.txt"
    assert f"add it as {supplied}" in collect(checkout, code=1)
    (checkout / supplied).write_text("The supplied terms")
    assert "The supplied terms" in collect(checkout)


def test_a_package_of_the_console_without_a_text_is_refused(checkout: Path) -> None:
    (checkout / "console/dist/app.js").write_text("")
    assert "preact has no licence text" in collect(checkout, code=1)
