"""The packaged image runs a broker with nothing but its own files."""

import json
import os
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest
from containers import IMAGE, INSECURE, PATIENCE, USER, wait
from licenses import assert_licenses_of_the_binary


class Image:
    def __init__(self, directory, reference):
        self.command = ["buildah", "--root", directory / "storage", "--runroot", directory / "run", "--storage-driver", "vfs"]
        self.name = self.buildah("from", "--quiet", reference).strip()
        self.config = json.loads(self.buildah("inspect", self.name))["OCIv1"]["config"]
        self.entrypoint = ["run", "--isolation", "chroot", self.name, "--", *self.config["Entrypoint"]]

    def buildah(self, *arguments, stdin=""):
        done = subprocess.run([*self.command, *arguments], input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout


@pytest.fixture
def archive(packages):
    [archive] = packages.glob("*.oci.tar")
    return archive


def innermost(pid):
    """The command that buildah runs, which is at the end of a chain of its own processes."""
    children = subprocess.run(["pgrep", "--parent", str(pid)], capture_output=True, text=True, check=False).stdout.split()
    return innermost(int(children[0])) if children else pid


def first_push(container):
    command = container.local(["hqueue", "subscribe", "q", "--name", "s", "--from", "earliest", "--connect", "127.0.0.1:9190"])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **container.options) as subscriber:
        try:
            return subscriber.stdout.readline()
        finally:
            subscriber.terminate()


def test_it_takes_a_put_and_delivers_it(archive, container, tmp_path):
    image = Image(tmp_path, f"oci-archive:{archive}")
    # The broker shares this machine's network, so it gets a loopback address of its own.
    arguments = [word.replace("0.0.0.0", container.address) for word in INSECURE]
    log = tmp_path / "log"
    with log.open("w") as output:
        process = subprocess.Popen([*image.command, *image.entrypoint, *arguments], stdin=subprocess.DEVNULL, stderr=output)
    try:
        wait("the broker serves", lambda: "serving on" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()
        container.hqueue("create", "q")
        container.hqueue("put", "q", "--topic", "t", "hello")
        assert "hello" in first_push(container)
        container.hqueue("put", "q", "--topic", "t", "--name", "nightly", "--cron", "0 3 * * *", "--time-zone", "Europe/Berlin", "report")
        assert container.is_healthy()
        if os.geteuid() == 0:
            assert Path(f"/proc/{innermost(process.pid)}").stat().st_uid == USER
    finally:
        if process.poll() is None:
            os.kill(innermost(process.pid), signal.SIGTERM)
    assert process.wait(PATIENCE) == 0


def test_it_is_also_a_docker_archive_with_the_settings_of_the_containerfile(archive, tmp_path):
    image = Image(tmp_path, f"docker-archive:{archive}")
    assert image.config["User"] == IMAGE["USER"]
    assert image.config["Cmd"] == json.loads(IMAGE["CMD"])
    assert list(image.config["Volumes"]) == [IMAGE["VOLUME"]]
    assert "a typed line" in image.buildah(*image.entrypoint, "demo", stdin="a typed line\n")


def test_it_has_certificates_and_a_data_directory_of_its_user(archive):
    with tarfile.open(archive) as image:
        [layer] = json.load(image.extractfile("manifest.json"))[0]["Layers"]
        with tarfile.open(fileobj=image.extractfile(layer)) as files:
            assert b"BEGIN CERTIFICATE" in files.extractfile("etc/ssl/certs/ca-certificates.crt").read()
            assert files.getmember("var/lib/hqueue").uid == USER


def test_it_has_the_licences_of_the_binary_and_of_each_debian_package(archive: Path, tmp_path: Path) -> None:
    with tarfile.open(archive) as image:
        [layer] = json.load(image.extractfile("manifest.json"))[0]["Layers"]
        command = ["tar", "-xzC", tmp_path, "usr/share/doc", "usr/share/common-licenses", "var/lib/dpkg"]
        subprocess.run(command, input=image.extractfile(layer).read(), check=True)
    documents = tmp_path / "usr/share/doc"
    assert_licenses_of_the_binary(lambda name: (documents / "hqueue" / name).read_text())
    for package in (tmp_path / "var/lib/dpkg/status.d").iterdir():
        assert (documents / package.name / "copyright").read_text()
    assert "LESSER GENERAL PUBLIC LICENSE" in (tmp_path / "usr/share/common-licenses/LGPL-2.1").read_text()
    assert "/glibc/2." in (documents / "SOURCES").read_text()
