import os
import subprocess
from types import SimpleNamespace

import pytest
from support import Broker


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
