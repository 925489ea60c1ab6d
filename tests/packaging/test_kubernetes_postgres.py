"""The pods of kubernetes-postgres.yaml work together on a real PostgreSQL, after the commands of docs/kubernetes.md."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from containers import PATIENCE, ROOT, USER, Container, wait
from database import run_postgres
from pods import NAMESPACE, Cluster, Pod, replace_all
from workers import evaluate, install_shop, start_worker

MANIFEST = yaml.safe_load_all((ROOT / "packaging/kubernetes-postgres.yaml").read_text())
RESOURCES = {(resource["kind"], resource["metadata"]["name"]): resource for resource in MANIFEST}
BROKERS = RESOURCES["StatefulSet", "hqueue"]
WORKERS = RESOURCES["Deployment", "worker"]
BROKER_NAMES = [f"hqueue-{number}" for number in range(BROKERS["spec"]["replicas"])]
CREATE_SECRETS, CREATE_QUEUE = re.findall(r"runs it -->\n```sh\n(.*?)```", (ROOT / "docs/kubernetes.md").read_text(), re.DOTALL)
# How long the worker command lets a child exit after its last job.
CHILD_EXIT_SECONDS = 20


def shell(script: str, cluster: Cluster, directory: Path) -> str:
    """Runs commands on the administrator's machine, where `kubectl` only prints its command line."""
    functions = 'hqueue() { "$HQUEUE_BIN" "$@"; }\nkubectl() { echo kubectl "$@"; }\n'
    return subprocess.check_output(["sh", "-ec", functions + replace_all(script, cluster.addresses)], cwd=directory, text=True)


def start_broker(pod: Pod) -> None:
    pod.container.start(pod.arguments, pod.environment)
    wait("the probes pass", lambda: all(map(pod.passes, ("startupProbe", "livenessProbe", "readinessProbe"))))


@pytest.fixture
def brokers(new_container: Callable[[], Container], tmp_path: Path) -> Iterator[list[Pod]]:
    database = new_container()
    containers = {name: new_container() for name in BROKER_NAMES}
    addresses = {f"{name}.{NAMESPACE}.svc": container.address for name, container in containers.items()}
    # The administrator reaches the first broker through `kubectl port-forward`.
    cluster = Cluster(addresses | {"db.example.com": database.address, "127.0.0.1": containers["hqueue-0"].address})
    with run_postgres(database, "hqueue", "secret"):
        (tmp_path / "postgres-password").write_text("secret\n")
        shutil.copy(database.volume / "data/server.crt", tmp_path / "postgres-ca.pem")
        for command in shell(CREATE_SECRETS, cluster, tmp_path).splitlines():
            cluster.create_secret(command, tmp_path)
        pods = [Pod(cluster, name, BROKERS, container) for name, container in containers.items()]
        for pod in pods:
            start_broker(pod)
        shell(CREATE_QUEUE, cluster, tmp_path)
        yield pods


def test_the_resources_match_their_schemas_and_each_other() -> None:
    for resource in RESOURCES.values():
        kubernetes_validate.validate(resource, "1.37", strict=True)
    for workload in (BROKERS, WORKERS):
        assert workload["spec"]["selector"]["matchLabels"] == workload["spec"]["template"]["metadata"]["labels"]
    assert RESOURCES["PodDisruptionBudget", "hqueue"]["spec"]["selector"] == BROKERS["spec"]["selector"]

    pod = BROKERS["spec"]["template"]["spec"]
    [broker] = pod["containers"]
    assert pod["securityContext"]["runAsUser"] == USER
    assert subprocess.check_output([os.environ["HQUEUE_BIN"], "--version"], text=True).split()[1] == broker["image"].split(":")[1]
    for name in BROKER_NAMES:
        service = RESOURCES["Service", name]["spec"]
        assert service["selector"] == {"statefulset.kubernetes.io/pod-name": name}
        assert [port["port"] for port in service["ports"]] == [port["containerPort"] for port in broker["ports"]]


def test_the_grace_period_outlasts_the_drain() -> None:
    pod = WORKERS["spec"]["template"]["spec"]
    flags = dict(argument.split("=") for argument in pod["containers"][0]["args"])
    assert pod["terminationGracePeriodSeconds"] > int(flags["--drain-timeout"]) + CHILD_EXIT_SECONDS


def test_a_job_outlasts_an_update_of_every_pod(brokers: list[Pod], container: Container, tmp_path: Path) -> None:
    cluster = brokers[0].cluster
    for name in BROKER_NAMES:
        scrape = f"curl -sS -o /dev/null -w '%{{http_code}}' --cacert security/ca.pem https://{name}.{NAMESPACE}.svc:9191/metrics"
        assert shell(scrape, cluster, tmp_path) == "401"
        assert shell(f'{scrape} --oauth2-bearer "$(cat prometheus.token)"', cluster, tmp_path) == "200"

    worker = Pod(cluster, "worker", WORKERS, container)
    probes = ("readinessProbe", "livenessProbe")
    install_shop(container, worker.environment)
    assert not any(map(worker.passes, probes))
    process = start_worker(container, worker.arguments)
    wait("the worker's probes pass", lambda: all(map(worker.passes, probes)))

    container.options["env"]["HQUEUE_TOKEN_FILE"] = str(tmp_path / "shop.token")
    hold = container.volume / "hold"
    order = container.volume / "order"
    hold.touch()
    job_id = evaluate(container, "shop.ship.enqueue('order').job_id")
    wait("the job starts", order.exists)

    def state() -> str:
        return evaluate(container, f"shop.tasks.status({job_id!r}).state")

    for broker in reversed(brokers):
        broker.container.stop()
        wait("the other broker knows of the job", lambda: state() == "running")
        start_broker(broker)

    process.terminate()
    # A worker that does not wait for its job exits sooner than this.
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(2)
    hold.unlink()
    assert process.wait(PATIENCE) == 0
    wait("the job has succeeded", lambda: state() == "succeeded")
    assert order.read_text() == "started\n"
    assert not any(map(worker.passes, probes))
