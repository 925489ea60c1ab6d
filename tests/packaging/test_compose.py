"""The Compose file's brokers form a cluster on a real PostgreSQL, with the file's user and password."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml
from containers import ROOT, Container, wait

FILE = ROOT / "packaging/compose.yaml"
SERVICES = yaml.safe_load(FILE.read_text().replace("${POSTGRES_PASSWORD:?}", "secret"))["services"]


@pytest.fixture
def containers() -> Iterator[dict[str, Container]]:
    with ExitStack() as stack:
        containers = {}
        for name in SERVICES:
            containers[name] = Container()
            stack.callback(containers[name].remove)
        yield containers


def run_postgres(container: Container, stack: ExitStack) -> None:
    """Does what the official image does with its variables."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    user, password = (SERVICES["postgres"]["environment"][name] for name in ("POSTGRES_USER", "POSTGRES_PASSWORD"))
    container.options["env"] |= {"PATH": f"{programs}:/usr/bin:/bin", "PGHOST": container.address, "PGUSER": user, "PGPASSWORD": password}
    # The server needs a user that exists on this machine.
    if "user" in container.options:
        container.options |= {"user": "nobody"}
        container.volume.chmod(0o777)
    script = f"""
        echo "$PGPASSWORD" >password
        initdb -D data -U "$PGUSER" --pwfile password -A scram-sha-256 -E UTF8 --locale C --no-sync
        pg_ctl start -D data -l log -o "-h $PGHOST -k '' -c dynamic_shared_memory_type=mmap"
        createdb {user}
    """
    stack.callback(container.run, ["pg_ctl", "stop", "-D", "data", "-m", "immediate"])
    done = container.run(["sh", "-ec", script])
    assert done.returncode == 0, done.stderr
    check = [word.replace("127.0.0.1", container.address) for word in SERVICES["postgres"]["healthcheck"]["test"][1:]]
    wait("PostgreSQL's health check passes", lambda: container.run(check).returncode == 0)


def test_the_file_matches_the_schema() -> None:
    subprocess.run([sys.executable, "-m", "check_jsonschema", "--builtin-schema", "vendor.compose-spec", FILE], check=True)


def test_one_broker_takes_over_from_the_other(containers: dict[str, Container]) -> None:
    with ExitStack() as stack:
        run_postgres(containers["postgres"], stack)
        for name in ("broker1", "broker2"):
            command = SERVICES[name]["command"]
            for host, port in (("postgres", 5432), (name, 9190)):
                command = command.replace(f"{host}:{port}", f"{containers[host].address}:{port}")
            containers[name].start(command.split(), SERVICES[name]["environment"])
            wait("the health check passes", containers[name].is_healthy)
        first, second = containers["broker1"], containers["broker2"]
        assert second.get("/api/v1/queues").returncode == 0

        first.hqueue("create", "q", "--partitions", "2")
        for partition in "01":
            first.hqueue("put", "q", "--topic", "t", "--partition", partition, "--retry-for", "1m", "hello")
        first.stop()
        scan = ["hqueue", "scan", "q", "--connect", "127.0.0.1:9190"]
        wait("the other broker serves both partitions", lambda: second.run(scan).stdout.count("hello") == 2)
