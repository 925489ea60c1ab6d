"""The Compose file's brokers form a cluster on a real PostgreSQL, with the file's user and password."""

import subprocess
import sys
from collections.abc import Callable

import yaml
from containers import ROOT, Container, wait
from database import run_postgres

FILE = ROOT / "packaging/compose.yaml"
SERVICES = yaml.safe_load(FILE.read_text().replace("${POSTGRES_PASSWORD:?}", "secret"))["services"]


def test_the_file_matches_the_schema() -> None:
    subprocess.run([sys.executable, "-m", "check_jsonschema", "--builtin-schema", "vendor.compose-spec", FILE], check=True)


def test_one_broker_takes_over_from_the_other(new_container: Callable[[], Container]) -> None:
    containers = {name: new_container() for name in SERVICES}
    database = containers["postgres"]
    variables = SERVICES["postgres"]["environment"]
    with run_postgres(database, variables["POSTGRES_USER"], variables["POSTGRES_PASSWORD"]):
        check = [word.replace("127.0.0.1", database.address) for word in SERVICES["postgres"]["healthcheck"]["test"][1:]]
        wait("PostgreSQL's health check passes", lambda: database.run(check).returncode == 0)
        secrets = containers["secrets"]
        [script] = SERVICES["secrets"]["command"]
        script = script.replace("broker1", containers["broker1"].address).replace("broker2", containers["broker2"].address)
        for _ in range(2):
            assert secrets.run([*SERVICES["secrets"]["entrypoint"], script]).returncode == 0
        for name in ("broker1", "broker2"):
            containers[name].secrets = secrets.volume
            command = SERVICES[name]["command"]
            for host, port in (("postgres", 5432), (name, 9190)):
                command = command.replace(f"{host}:{port}", f"{containers[host].address}:{port}")
            containers[name].start(command.split(), SERVICES[name]["environment"])
            wait("the health check passes", containers[name].is_healthy)
        first, second = containers["broker1"], containers["broker2"]
        assert second.get("/api/v1/queues").returncode != 0

        first.hqueue("create", "q", "--partitions", "2")
        for partition in "01":
            first.hqueue("put", "q", "--topic", "t", "--partition", partition, "--retry-for", "1m", "hello")
        first.stop()
        scan = ["hqueue", "scan", "q", "--connect", "127.0.0.1:9190"]
        wait("the other broker serves both partitions", lambda: second.run(scan).stdout.count("hello") == 2)
