"""The commands and health checks of the container files work."""

import json

import kubernetes_validate
import yaml
from containers import IMAGE, ROOT, SECRETS, USER, Container, wait


def keeps_a_message_across_a_restart(container: Container, arguments: list[str]) -> None:
    container.secure()
    container.start(arguments)
    assert container.get("/metrics").returncode != 0
    container.hqueue("create", "q")
    container.hqueue("put", "q", "--topic", "t", "hello")
    container.stop()
    assert not container.is_healthy()
    assert list(container.volume.rglob("*.segment"))
    container.start(arguments)
    wait("the health check passes", container.is_healthy)
    assert "hello" in container.hqueue("scan", "q")


def test_the_image(container: Container) -> None:
    assert USER != 0
    keeps_a_message_across_a_restart(container, json.loads(IMAGE["CMD"]))


def test_the_kubernetes_manifest(container: Container) -> None:
    service, stateful_set = yaml.safe_load_all((ROOT / "packaging/kubernetes.yaml").read_text())
    for resource in (service, stateful_set):
        kubernetes_validate.validate(resource, "1.37", strict=True)
    pod = stateful_set["spec"]["template"]
    [broker] = pod["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in broker["ports"]}
    assert service["spec"]["selector"] == pod["metadata"]["labels"]
    assert {port["name"]: port["port"] for port in service["spec"]["ports"]} == ports
    assert pod["spec"]["securityContext"]["runAsUser"] == USER
    assert [mount["mountPath"] for mount in broker["volumeMounts"]] == [IMAGE["VOLUME"], f"{SECRETS}/security"]

    keeps_a_message_across_a_restart(container, broker["args"])
    for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
        probe = broker[kind]["httpGet"]
        assert container.get(probe["path"], ports[probe["port"]]).returncode == 0, kind
    assert container.run(["hqueue", "--version"]).stdout.split()[1] == broker["image"].split(":")[1]
