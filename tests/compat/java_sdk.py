"""Java programs that were written or compiled against a release work with the SDK on $CLASSPATH and the connector on $FLINK_CLASSPATH."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from hqueue_sdk.testing import Broker

PACKAGE = "com.etao.hadoop.hbase.queue."
JAVA_FLAGS = [
    *("-ea", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"),
    *("--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED"),
]


def released(pattern: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("file", sorted(Path(__file__).parent.glob(f"sdk_*/{pattern}")), ids=lambda path: f"{path.parent.name}/{path.name}")


def class_path(file: Path) -> str:
    return os.environ["FLINK_CLASSPATH" if file.name.lower().startswith("flink") else "CLASSPATH"]


def members(path: str, classes: set[str]) -> set[str]:
    """Returns `CLASS: SIGNATURE` for each member of the public classes, without the modifiers that callers do not depend on."""
    listing = subprocess.check_output(["javap", "-protected", "-cp", path, *(PACKAGE + name for name in classes)], text=True)
    listing = re.sub(r"\b(abstract|default|final|synchronized) ", "", listing.replace(PACKAGE, ""))
    declarations = re.findall(r"^public (?:class|interface) ([\w.$]+).*\n((?:  .*\n)*)", listing, re.MULTILINE)
    return {f"{name}: {member.strip()}" for name, body in declarations for member in body.splitlines()}


@released("*-members.txt")
def test_every_released_member_keeps_its_signature(file: Path) -> None:
    expected = set(file.read_text().splitlines())
    assert expected - members(class_path(file), {line.split(":")[0] for line in expected}) == set()


@released("*Program.java")
def test_the_released_program_compiles_and_runs(file: Path, hqueue_broker: Broker, tmp_path: Path) -> None:
    hqueue_broker.create_queue("q", 2)
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", class_path(file), "-d", tmp_path, file], check=True)
    command = ["java", *JAVA_FLAGS, f"-Djava.io.tmpdir={tmp_path}", "-cp", f"{tmp_path}:{class_path(file)}", file.stem]
    subprocess.run(command, env={**os.environ, "HQUEUE_CONNECT": hqueue_broker.url}, check=True)
