"""Java programs that were written or compiled against a released SDK work with the one on $CLASSPATH."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from hqueue_sdk.testing import Broker

PACKAGE = "com.etao.hadoop.hbase.queue."

pytestmark = pytest.mark.parametrize("release", sorted(Path(__file__).parent.glob("sdk_*")), ids=lambda path: path.name)


def members(classes: set[str]) -> set[str]:
    """Returns `CLASS: SIGNATURE` for each member of the public classes, without the modifiers that callers do not depend on."""
    listing = subprocess.check_output(["javap", "-protected", *(PACKAGE + name for name in classes)], text=True)
    listing = re.sub(r"\b(abstract|default|final|synchronized) ", "", listing.replace(PACKAGE, ""))
    declarations = re.findall(r"^public (?:class|interface) ([\w.$]+).*\n((?:  .*\n)*)", listing, re.MULTILINE)
    return {f"{name}: {member.strip()}" for name, body in declarations for member in body.splitlines()}


def test_every_released_member_keeps_its_signature(release: Path) -> None:
    released = set((release / "java-members.txt").read_text().splitlines())
    assert released - members({line.split(":")[0] for line in released}) == set()


def test_the_released_program_compiles_and_runs(release: Path, hqueue_broker: Broker) -> None:
    hqueue_broker.create_queue("q", 2)
    command = ["java", "-ea", "-XX:TieredStopAtLevel=1", release / "Program.java"]
    subprocess.run(command, env={**os.environ, "HQUEUE_CONNECT": hqueue_broker.url}, check=True, timeout=120)
