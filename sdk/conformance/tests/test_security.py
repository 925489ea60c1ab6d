import os
import shutil
import signal
import subprocess
from pathlib import Path
from types import SimpleNamespace

import hqueue_sdk
import pytest
from application import Launch
from service import HOUR, Serve, Service
from support import Broker, Own, wait


def auth(*arguments):
    return subprocess.run([os.environ["HQUEUE_BIN"], "auth", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


@pytest.fixture
def secured(tmp_path, own):
    """A broker whose certificate names 127.0.0.1 only, with the queue q and a principal that may use it."""
    directory = tmp_path / "security"
    (tmp_path / "admin").write_text(auth("init", directory, "--host", "127.0.0.1"))
    token = auth("add", directory, "shop", "--grant", "produce:q", "--grant", "consume:q")
    auth("cert", directory, "shop", "--kind", "client")
    broker = own(Broker("standalone", "--security", str(directory)))
    admin = ["--tls-ca", str(directory / "ca.pem"), "--token-file", str(tmp_path / "admin")]
    for queue in ("q", "private"):
        broker.run("create", queue, "--partitions", "1", "--ttl", "1d", *admin)
    return SimpleNamespace(broker=broker, url=broker.url, directory=directory, ca=directory / "ca.pem", token=token, admin=admin)


def refusal(adapter):
    """An SDK may connect at once or on first use."""
    [[event, *_, code]] = adapter.finish(["t - refused"], status=None).lines
    assert event in ("fatal", "error")
    return code


def test_each_kind_of_credentials_works_and_survives_a_restart(secured, start, tmp_path):
    (tmp_path / "token").write_text(secured.token + "\n")
    [certificate] = secured.directory.glob("certs/**/shop.pem")
    identity = {"HQUEUE_TLS_CERT": certificate, "HQUEUE_TLS_KEY": certificate.with_suffix(".key")}
    start(secured.url, "put", "q", HQUEUE_TLS_CA=secured.ca, **identity).finish(["t - certificate"])
    producer = start(secured.url, "produce", "q", HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN=secured.token)
    listener = start(secured.url, "listen", "q", "s", 1, HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN_FILE=tmp_path / "token")
    producer.send(["t - before"])
    listener.wait_for("done", "certificate", "before")
    secured.broker.kill()
    secured.broker.start()
    assert producer.finish(["t - after"]).values("ok") == ["before", "after"]
    listener.wait_for("done", "after")


def test_an_unverified_broker_is_refused(secured, start, tmp_path):
    auth("init", tmp_path / "other", "--host", "127.0.0.1")
    token = {"HQUEUE_TOKEN": secured.token}
    wrong_host = start(secured.url.replace("127.0.0.1", "localhost"), "put", "q", HQUEUE_TLS_CA=secured.ca, **token)
    wrong_ca = start(secured.url, "put", "q", HQUEUE_TLS_CA=tmp_path / "other/ca.pem", **token)
    system_cas = start(secured.url, "put", "q", HQUEUE_TLS="1", **token)
    assert [refusal(each) for each in (wrong_host, wrong_ca, system_cas)] == ["CLIENT"] * 3
    assert secured.broker.rows("scan", "q", *secured.admin) == []


def test_refused_credentials_have_their_codes(secured, start):
    wrong_token = start(secured.url, "put", "q", HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN="hq_wrong")
    no_grant = start(secured.url, "put", "private", HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN=secured.token)
    assert [refusal(wrong_token), refusal(no_grant)] == ["UNAUTHENTICATED", "FORBIDDEN"]


def test_a_token_is_never_sent_in_plaintext(broker, start):
    broker.create_queue("q")
    assert refusal(start(broker.url, "put", "q", HQUEUE_TOKEN="hq_secret")) in ("CLIENT", "INVALID", "UNAUTHENTICATED")
    assert broker.rows("scan", "q") == []


def test_a_refused_consumer_says_so_and_recovers_with_a_new_token(secured: SimpleNamespace, launch: Launch, tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text(secured.token)
    app = launch(secured.url, HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN_FILE=token)
    app.call("subscribe q s")
    rotated = auth("rotate", secured.directory, "shop")
    secured.broker.process.send_signal(signal.SIGHUP)
    app.wait_for_state("REFUSED", "UNAUTHENTICATED")
    app.wait_for("callback", "UNAUTHENTICATED")
    wait("the refusal in the log", lambda: app.logged("invalid token"))

    token.write_text(rotated)
    app.wait_for_state("ACTIVE")
    secured.broker.put("after", flags=secured.admin)
    app.wait_for("done", "after")
    assert app.logged(secured.token) + app.logged(rotated) == []


def test_the_last_good_credentials_outlast_broken_files(secured: SimpleNamespace, launch: Launch, tmp_path: Path) -> None:
    token, ca = tmp_path / "token", tmp_path / "ca.pem"
    token.write_text(secured.token)
    shutil.copy(secured.ca, ca)
    app = launch(secured.url, HQUEUE_TLS_CA=ca, HQUEUE_TOKEN_FILE=token)
    app.call("subscribe q s start=earliest")
    token.unlink()
    ca.write_text(ca.read_text()[:100])
    secured.broker.kill()
    secured.broker.start()
    secured.broker.put("after", flags=secured.admin)
    app.wait_for("done", "after")


def test_a_new_ca_and_client_certificate_are_picked_up(secured: SimpleNamespace, launch: Launch, tmp_path: Path) -> None:
    def install_files() -> None:
        for file in (secured.ca, *secured.directory.glob("certs/**/shop.*")):
            shutil.copy(file, tmp_path)

    install_files()
    app = launch(secured.url, HQUEUE_TLS_CA=tmp_path / "ca.pem", HQUEUE_TLS_CERT=tmp_path / "shop.pem", HQUEUE_TLS_KEY=tmp_path / "shop.key")
    app.call("subscribe q s start=earliest")
    app.call("producer q")
    secured.broker.kill()
    shutil.rmtree(secured.directory)
    auth("init", secured.directory, "--host", "127.0.0.1")
    auth("add", secured.directory, "shop", "--grant", "produce:q", "--grant", "consume:q")
    auth("cert", secured.directory, "shop", "--kind", "client")
    secured.broker.start()
    app.wait_for_state("REFUSED")

    install_files()
    app.wait_for_state("ACTIVE")
    app.call("send after")
    app.wait_for("done", "after")


def test_creating_a_queue_that_exists_needs_no_admin_grant(secured: SimpleNamespace, launch: Launch) -> None:
    app = launch(secured.url, HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN=secured.token)
    app.call("create q 1")
    assert app.attempt("create new 1") == ["raise", "FORBIDDEN"]


def test_tasks_need_only_the_grant_for_their_side(tmp_path: Path, own: Own, serve: Serve) -> None:
    directory = tmp_path / "security"
    ca = directory / "ca.pem"
    (tmp_path / "admin").write_text(auth("init", directory, "--host", "127.0.0.1"))
    produce = auth("add", directory, "web", "--grant", "produce:q")
    consume = auth("add", directory, "worker", "--grant", "consume:q")
    broker = own(Broker("standalone", "--security", str(directory)))
    broker.run("create", "q", "--partitions", "1", "--ttl", "1d", "--tls-ca", str(ca), "--token-file", str(tmp_path / "admin"))
    web = serve(broker.url, "report", HQUEUE_TLS_CA=ca, HQUEUE_TOKEN=produce)
    [job_id] = web.call("enqueue-id report a")
    assert web.call(f"status {job_id}")[0] == "queued"
    web.send(["work 1"])
    web.wait_for("fatal", "FORBIDDEN")
    worker = serve(broker.url, "report", HQUEUE_TLS_CA=ca, HQUEUE_TOKEN=consume).work()
    worker.wait_for("done", "a")
    assert worker.finish().logged("ERROR") == []


def test_a_worker_that_may_not_declare_its_schedule_ends(secured: SimpleNamespace, serve: Serve) -> None:
    def start_worker() -> Service:
        worker = serve(secured.url, f"report,every={HOUR}", HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN=secured.token)
        worker.send(["work 1"])
        return worker

    running = start_worker()
    wait("the schedule", lambda: secured.broker.rows("delayed", "list", "q", *secured.admin))
    secured.broker.kill()
    auth("set", secured.directory, "shop", "--grant", "consume:q")
    secured.broker.start()
    running.wait_for("fatal", "FORBIDDEN")
    start_worker().wait_for("fatal", "FORBIDDEN")


def test_rotating_a_token_fails_no_enqueue(secured: SimpleNamespace, serve: Serve, tmp_path: Path) -> None:
    def enqueue_reminders() -> None:
        # These are due too soon to be repeated after a try that may have been stored.
        assert web.together(f"mail soon key=k{n} name=index delay=1" for n in range(20)) == []

    def is_accepted(text: str) -> bool:
        # A connection that has become idle would be replaced before it carries a put.
        enqueue_reminders()
        try:
            with hqueue_sdk.connect(secured.url, tls_ca=secured.ca, token=text) as client:
                client.queue("q").put("probe", "")
        except hqueue_sdk.BrokerError:
            return False
        return True

    token = tmp_path / "token"
    token.write_text(secured.token)
    web = serve(secured.url, "mail", HQUEUE_TLS_CA=secured.ca, HQUEUE_TOKEN_FILE=token)
    web.enqueue("mail before")
    rotated = auth("rotate", secured.directory, "shop", "--keep-old")
    secured.broker.process.send_signal(signal.SIGHUP)
    wait("the new token", lambda: is_accepted(rotated))
    token.write_text(rotated)
    auth("prune", secured.directory, "shop")
    secured.broker.process.send_signal(signal.SIGHUP)
    wait("the end of the old token", lambda: not is_accepted(secured.token))
    enqueue_reminders()
    web.enqueue("mail after")
