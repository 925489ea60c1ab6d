"""URLs, security, and what the transport refuses."""

import pytest
from celery.exceptions import ImproperlyConfigured
from celery_rig import pools
from helpers import TIMEOUT, rows, run_python
from kombu.common import Broadcast
from kombu.exceptions import OperationalError

from hqueue_sdk.testing import Broker


def test_the_sdk_does_not_import_celery():
    run_python("import sys, hqueue_sdk, hqueue_sdk.tasks; assert not {'celery', 'kombu'} & set(sys.modules)")


@pytest.mark.parametrize("separator", [",", ";"])
def test_several_brokers_and_a_prefix(shop, separator):
    with Broker() as dead:
        dead.kill()
        shop.settings["broker_url"] = dead.url + separator + shop.broker.url + "//"
        shop.settings["broker_transport_options"] = {"queue_prefix": "shop-", "partitions": 2, "visibility_timeout": 60}
        shop.step.delay("a").revoke()
        assert dead.url in shop.app.bugreport()
    assert {each["name"]: each["partitions"] for each in rows(shop.broker, "list")[0]["queues"]} == {"shop-celery": 2, "shop-celery.control": 1}


def test_options_in_the_url_come_first(shop):
    shop.settings["broker_url"] += "/?queue_prefix=url-&partitions=3&tls=false&ttl=3600&retry_for=45"
    shop.settings["broker_transport_options"] = {"queue_prefix": "code-", "retry_for": -1}
    shop.step.delay("a")
    assert {each["name"]: each["partitions"] for each in rows(shop.broker, "list")[0]["queues"]} == {"url-celery": 3}


def test_bad_options_in_the_url_are_refused(shop):
    for query, error in {"retry=3": "unknown option 'retry'", "retry_for=": "invalid retry_for", "token=secret": "token_file"}.items():
        with shop.app.connection_for_write(f"{shop.broker.url}?{query}") as connection:
            assert "secret" not in connection.as_uri()
            with pytest.raises(ImproperlyConfigured, match=error):
                connection.connect()


def test_a_program_needs_no_import(shop, tmp_path):
    def output(*command, code=0, **variables):
        program = shop.start(*command, **variables)
        assert program.process.wait(TIMEOUT) == code
        return program.output

    url = shop.broker.url
    loader = "hqueue_sdk.celery:Loader"
    assert f"connected to {url}" in output("celery", "-b", url, "hqueue")
    assert "does not start with hqueue://" in output("celery", "-b", "memory://", "hqueue", code=1)
    output("celery", "-b", url, "call", "command")
    output("python", "-c", "import celery; celery.Celery(broker='memory://').send_task('own')", CELERY_LOADER=loader, CELERY_BROKER_URL=url)
    (tmp_path / "celeryconfig.py").write_text("task_default_queue = 'configured'")
    output("python", "-c", "import celery; celery.current_app.send_task('fallback')", CELERY_LOADER=loader, CELERY_BROKER_URL=url)
    assert sorted(each["topic"] for each in rows(shop.broker, "scan", "celery")) == ["command", "own"]
    assert [each["topic"] for each in rows(shop.broker, "scan", "configured")] == ["fallback"]


def test_the_documented_size_limit(shop):
    shop.step.delay("a" * 3_100_000)
    with pytest.raises(OperationalError, match="too large"):
        shop.step.delay("a" * 3_200_000)


def test_an_outage_is_an_operational_error(shop):
    shop.settings["broker_url"] += "?retry_for=5"
    shop.step.delay("before")
    shop.broker.kill()
    with pytest.raises(OperationalError, match=shop.broker.address):
        shop.step.delay("during")
    shop.broker.start()
    shop.step.delay("after")


@pools("prefork")
def test_tls_and_the_documented_grants(shop, pool, tmp_path):
    security = str(tmp_path / "security")
    (tmp_path / "admin").write_text(shop.broker.run("auth", "init", security, "--host", "127.0.0.1"))
    (tmp_path / "web").write_text(shop.broker.run("auth", "add", security, "web", "--grant", "produce:celery"))
    (tmp_path / "worker").write_text(shop.broker.run("auth", "add", security, "worker", "--grant", "produce:celery*", "--grant", "consume:celery*"))

    def log_in(name):
        shop.settings["broker_transport_options"] = {"tls_ca": f"{security}/ca.pem", "token_file": str(tmp_path / name)}

    with Broker("standalone", "--security", security) as broker:
        shop.settings["broker_url"] = broker.url
        log_in("worker")
        early = shop.celery("worker", "--pool", pool, "-c", "1")
        assert early.process.wait(TIMEOUT) == 1
        log_in("web")
        with pytest.raises(OperationalError, match="cannot declare queue 'celery'.*admin:celery") as missing:
            shop.step.delay("a")
        for command, error in (
            ("create celery --partitions 4", str(missing.value)),
            ("create celery.control --partitions 1 --ttl 10800", early.output),
        ):
            assert f"`hqueue {command}`" in error
            broker.run(*command.split(), "--tls-ca", f"{security}/ca.pem", "--token-file", str(tmp_path / "admin"))
        result = (shop.step.s("a") | shop.step.s()).delay()
        with pytest.raises(OperationalError, match="celery.control"):
            result.revoke()
        refused = [shop.celery("worker", "--pool", pool, "-c", "1")]
        log_in("worker")
        refused.append(shop.celery("purge", "--force"))
        for program in refused:
            assert program.process.wait(TIMEOUT) == 1
            assert "OperationalError" in program.output
        shop.worker(pool)
        assert result.get(TIMEOUT) == "a++"


def test_the_connection_check_notices_missing_credentials(shop, tmp_path):
    security = str(tmp_path / "security")
    shop.broker.run("auth", "init", security, "--host", "127.0.0.1")
    (tmp_path / "web").write_text(shop.broker.run("auth", "add", security, "web", "--grant", "produce:celery"))
    tls = "?tls_ca=security/ca.pem"
    with Broker("standalone", "--security", security) as broker:
        for query, code, text in (("", 1, "TLS"), (tls, 1, "token"), (f"{tls}&token_file=web", 0, "connected to")):
            check = shop.start("celery", "-b", broker.url + query, "hqueue")
            assert check.process.wait(TIMEOUT) == code
            assert text in check.output
            assert "Traceback" not in check.output


@pytest.mark.parametrize(
    ("settings", "options", "error"),
    [
        ({"result_backend": "rpc://"}, {}, "does not support the result backend rpc://"),
        ({"task_queues": [Broadcast("all")]}, {"queue": "all"}, "does not support the fanout exchange 'all'"),
        ({}, {"exchange": "news", "routing_key": "feed"}, "binds no queue to exchange 'news'"),
        ({"broker_transport_options": {"token": "secret"}}, {}, "token_file"),
        ({"broker_use_ssl": {"ca_certs": "ca.pem"}}, {}, "replace broker_use_ssl"),
    ],
)
def test_refusals(shop, settings, options, error):
    shop.settings.update(settings)
    with pytest.raises(ImproperlyConfigured, match=error):
        shop.step.apply_async(["a"], **options)
    assert rows(shop.broker, "list")[0]["queues"] == []


def test_a_password_in_the_url_is_refused_and_not_logged(shop):
    shop.settings["broker_url"] = f"hqueue://:secret@{shop.broker.address}"
    worker = shop.celery("worker", "--pool", "threads")
    assert worker.process.wait(TIMEOUT) == 1
    assert "token_file" in worker.output
    assert "secret" not in worker.output


def test_eventlet_is_refused(shop):
    worker = shop.celery("worker", "--pool", "eventlet")
    assert worker.process.wait(TIMEOUT) == 1
    assert "HQueue does not support eventlet: use the pool gevent" in worker.output
    assert rows(shop.broker, "list")[0]["queues"] == []


def test_scheduled_tasks_are_not_reported_as_none(shop):
    with pytest.raises(NotImplementedError, match="hqueue delayed list"):
        shop.app.control.inspect().scheduled()


def test_priorities_are_warned_about_once(shop, caplog):
    for priority in (3, 4):
        shop.step.apply_async(["a"], priority=priority)
    assert caplog.text.count("ignores the priorities") == 1
