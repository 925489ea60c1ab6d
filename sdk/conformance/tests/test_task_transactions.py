"""Jobs in a database transaction, for which the adapter has a stand-in."""

import json
import re

from proxy import Proxy
from service import HOUR, Serve, Service


def found_in_parameters(web: Service, pattern: str) -> list[str]:
    return [found for words in web.said("parameter") for found in re.findall(pattern, " ".join(words))]


def test_a_job_in_a_transaction_is_one_statement(serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "mail")
    web.enqueue(f"mail o'Zoë transaction=fake key=acme header=region=eu delay={HOUR}")
    [statement] = [" ".join(words) for words in web.said("statement")]
    assert statement.startswith("SELECT hqueue_outbox.put(")
    assert [text for text in ("mail", "Zo", "acme", "region") if text in statement] == []
    parameters = [" ".join(words) for words in web.said("parameter")]
    assert {"q", "mail", "acme"} <= {*parameters}
    assert [json.loads(text) for text in parameters if text.startswith("{")] == [{"script": "o'Zoë"}, {"region": "eu"}]
    assert web.many(["mail a transaction=fake", "mail b transaction=fake"]) == ["return", "2"]
    statements = len(web.said("statement"))
    for options in ("name=n", f"name=n every={HOUR}", "idempotency=i"):
        assert web.attempt(f"enqueue mail refused transaction=fake {options}") == ["raise", "CLIENT"]
    assert len({*found_in_parameters(web, r"hq-any-[\w-]+")}) == 2
    assert (len(web.finish().said("statement")), proxy.accepted) == (statements, 0)


def test_a_bulk_call_takes_one_statement_for_each_chunk(serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "mail")
    values = [f"job.{n}" for n in range(2500)]
    assert web.many(f"mail {value} key=acme transaction=fake" for value in values) == ["return", "2500"]
    assert found_in_parameters(web, r"job\.\d+") == values
    # An SDK may send a chunk early when the database has answered the previous one.
    assert 3 <= len(web.said("statement")) <= 5
    assert proxy.accepted == 0


def test_a_job_outside_a_transaction_is_refused_before_it_is_written(serve: Serve, proxy: Proxy, language: str) -> None:
    web = serve(proxy.url, "mail")
    assert web.attempt("enqueue mail a transaction=autocommit") == ["raise", "CLIENT"]
    # In Rust, the application runs the statements of a bulk call.
    if language != "rust":
        assert web.many(f"mail {n} transaction=autocommit" for n in range(3))[0] == "raise"
    assert (web.finish().said("statement"), proxy.accepted) == ([], 0)
