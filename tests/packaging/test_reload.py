"""`systemctl reload` runs the unit's ExecReload lines in order, and fails if one of them does."""

import re
import subprocess

from containers import ROOT, Container, wait


def reload(container: Container) -> subprocess.CompletedProcess[str]:
    assert container.process
    lines = re.findall(r"^ExecReload=(.*)", (ROOT / "packaging/hqueue.service").read_text(), re.MULTILINE)
    script = " && ".join(lines).replace("/usr/bin/", "").replace("/bin/", "").replace("/etc/hqueue/", "")
    return container.run(["env", "HQUEUE_COMMAND=standalone", f"MAINPID={container.process.pid}", "sh", "-c", script])


def test_a_reload_fails_if_the_security_directory_is_invalid(container: Container) -> None:
    assert container.run(["hqueue", "auth", "init", "security", "--host", "localhost"]).returncode == 0
    config = container.volume / "hqueue.toml"
    config.write_text('security = "security"\n')
    config.chmod(0o644)
    container.start(["standalone", "--config", "hqueue.toml", "--listen", "127.0.0.1:9190", "--http", "127.0.0.1:9191"])

    assert reload(container).returncode == 0
    wait("the broker reloads", lambda: "security reloaded" in (container.root / "log").read_text())

    (container.volume / "security/principals.toml").write_text("not TOML")
    failed = reload(container)
    assert failed.returncode == 1
    assert "principals.toml" in failed.stderr
    assert container.is_healthy()


def test_the_check_rejects_a_certificate_for_another_host(container: Container) -> None:
    assert container.run(["hqueue", "auth", "init", "security", "--host", "mq1.example"]).returncode == 0
    zookeeper = ["--zookeeper", f"{container.address}:2181", "--zookeeper-auth", "hqueue:password"]
    check = ["hqueue", "broker", *zookeeper, "--security", "security", "--check", "--advertise"]
    assert container.run([*check, "mq1.example:9190"]).returncode == 0
    assert "not valid for the advertised host" in container.run([*check, "mq2.example:9190"]).stderr
    assert [path.name for path in container.volume.iterdir()] == ["security"]
