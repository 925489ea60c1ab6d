"""`scripts/package --only` builds one form without the tools of the others."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from containers import ROOT

OTHER_TOOLS = {"apt-get", "buildah", "cc", "dpkg-deb", "gcc", "javac", "man", "mvn", "node", "npm", "strip", "sudo"}


def commit_sources(checkout: Path) -> None:
    """The script packages the last commit, so the test commits a copy of the working tree."""
    checkout.mkdir()
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    sources = [name for name in listed.split("\0") if (ROOT / name).is_file()]
    subprocess.run(["cp", "-a", "--parents", *sources, checkout], cwd=ROOT, check=True)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"]
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message", "Sources"]):
        subprocess.run([*git, *command], cwd=checkout, check=True)


def link_common_tools(directory: Path) -> None:
    directory.mkdir()
    # Cargo and rustc locate the licences. Without `cc` they can build nothing.
    for name in {*os.listdir("/usr/bin"), "cargo", "rustc"} - OTHER_TOOLS:
        if path := shutil.which(name):
            (directory / name).symlink_to(path)


def test_the_wheels_need_no_other_tools_and_replace_only_wheels(tmp_path: Path) -> None:
    commit_sources(tmp_path / "checkout")
    link_common_tools(tmp_path / "bin")
    output = tmp_path / "target/packages"
    output.mkdir(parents=True)
    (output / "hqueue_server-0.0.1.whl").touch()
    (output / "hqueue_0.0.1_amd64.deb").touch()
    # Without its symbols, a test build is compressed much sooner.
    subprocess.run(["strip", "-o", tmp_path / "hqueue", os.environ["HQUEUE_BIN"]], check=True)

    environment = os.environ | {"PATH": str(tmp_path / "bin"), "CARGO_TARGET_DIR": str(output.parent), "PYTEST_ADDOPTS": ""}
    subprocess.run([tmp_path / "checkout/scripts/package", "--only", "wheels", "--binary", tmp_path / "hqueue"], env=environment, check=True)

    names = sorted(file.name for file in output.glob("hqueue*"))
    assert [name.split("-")[0] for name in names] == ["hqueue_0.0.1_amd64.deb", "hqueue_sdk", "hqueue_server"]
    assert "hqueue_server-0.0.1.whl" not in names
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=output, text=True)
    assert sorted(line.split(":")[0] for line in checked.splitlines()) == names


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["--only"], "needs a form"),
        (["--only", ""], "'' is not one of the forms"),
        (["--only", "wheel"], "forms: wheels npm image tarball deb jars;"),
        (["--only", "deb", "--target", "aarch64-unknown-linux-gnu"], ": wheels npm image;"),
        (["--only", "image", "--target", "aarch64-apple-darwin"], ": wheels npm;"),
    ],
)
def test_a_form_that_cannot_be_built_is_refused(arguments: list[str], error: str) -> None:
    done = subprocess.run([ROOT / "scripts/package", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert error in done.stderr
