"""Sends valid and invalid generated requests to every operation. Each response must match the document, and none may be a 5xx."""

import json
import os
import random
import re
import signal
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
)

SEED = int(os.environ.get("HQUEUE_TEST_SEED", "1"))
SCALE = int(os.environ.get("HQUEUE_TEST_SCALE", "1"))
REQUESTS = 50 * SCALE
# For each operation, so that a hang is reported within three minutes.
DEADLINE_SECONDS = int(os.environ.get("HQUEUE_TEST_DEADLINE", "170")) * SCALE
CHECKS = [not_a_server_error, content_type_conformance, response_schema_conformance]
MESSAGE = {"topic": "t", "value": "v"}
JOB_STATES = ["scheduled", "queued", "running", "retrying", "succeeded", "dead", "skipped"]
# Random bodies seldom pass validation, so some requests are one of these with a single generated field.
VALID_BODIES = {
    "create_queue": {"name": "", "partitions": 1, "ttl_seconds": 60},
    "alter_queue": {},
    "publish": {"messages": [MESSAGE]},
    "publish_many": {"requests": [{"key": "k", "messages": [MESSAGE]}, {"partition": 9, "messages": [MESSAGE]}]},
    "add_subscriber": {"name": ""},
    "update_subscriber": {"topics": ["t"]},
    "seek": {"position": "earliest"},
    "send_test_event": MESSAGE,
    "skip": {"partition": 0},
    "pause_topics": {"topics": ["paused"]},
    "unpause_topics": {"topics": ["paused"]},
    "resume_key": {"key": "k"},
    "skip_key": {"key": "k"},
    "skip_jobs": {"topic": "t"},
    "resume_jobs": {"topic": "t"},
    "cancel_jobs": {"topic": "t"},
    "retry_jobs": {"topic": "t"},
    "cancel_delayed_jobs": {"topic": "t"},
    "interrupt": {"partition": 0, "id": ""},
    "resume_message": {"partition": 0, "id": ""},
    "commit": {"partition": 0, "next_id": "1:0"},
    "redrive": {"all": True},
    "drop_dead_letters": {"all": True},
}


@contextmanager
def broker(binary: str) -> Iterator[str]:
    """Runs a broker and yields the URL of its API."""
    with tempfile.TemporaryDirectory() as data:
        ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--push-allow", "127.0.0.1"]
        with subprocess.Popen([binary, "standalone", "--data", data, *ports], stderr=subprocess.PIPE, text=True) as process:
            try:
                url = next(found[1] for line in process.stderr if (found := re.search(r"console on (\S+)", line)))
                threading.Thread(target=process.stderr.read, daemon=True).start()
                yield f"{url}api/v1"
            finally:
                process.kill()


def create_fixtures(api: str, queue: str) -> dict[str, object]:
    """Returns path parameters that exist."""

    def post(path: str, body: object) -> requests.Response:
        response = requests.post(f"{api}/queues{path}", json=body, timeout=30)
        response.raise_for_status()
        return response

    post("", {"name": queue, "partitions": 1, "ttl_seconds": 3600})
    post(f"/{queue}/subscribers", {"name": "s"})
    stored = post(f"/{queue}/messages", {"messages": [MESSAGE]}).json()
    delayed = post(f"/{queue}/messages", {"messages": [MESSAGE], "delay": "1h"}).json()
    message = {"partition": 0, "id": stored["ids"][0], "job_id": stored["job_ids"][0]}
    return {"queue": queue, "subscriber": "s", "handle": delayed["handle"]} | message


def confine(case: schemathesis.Case, endpoint: str) -> None:
    """Replaces every generated address, so that the broker neither resolves nor dials it."""
    if isinstance(case.body, bytes | str):
        # A raw body could hide an address. The broker rejects a JSON string whole.
        case.body = json.dumps(repr(case.body))
    for fields in (case.body, case.path_parameters):
        if isinstance(fields, dict):
            fields.update({name: value for name, value in (("addresses", [endpoint]), ("broker", endpoint)) if name in fields})
            # Thousands of partitions would only make the test slow.
            if isinstance(fields.get("partitions"), int) and 8 < fields["partitions"] < 32768:
                fields["partitions"] = 8


def exercise(operation: schemathesis.APIOperation, fixtures: dict[str, object], endpoint: str) -> Counter[int]:
    statuses: Counter[int] = Counter()
    choices, valid = random.Random(SEED), VALID_BODIES.get(operation.definition.raw["operationId"])
    if valid is not None and "id" in valid:
        valid = valid | {"id": fixtures["id"]}

    @seed(SEED)
    @settings(max_examples=REQUESTS, database=None, deadline=None, phases=[Phase.generate], suppress_health_check=list(HealthCheck))
    @given(st.one_of(operation.as_strategy(generation_mode=mode) for mode in schemathesis.GenerationMode))
    def send(case: schemathesis.Case) -> None:
        if valid is not None and isinstance(case.body, dict) and choices.random() < 0.7:
            named = valid | {"name": f"n{statuses.total()}"} if "name" in valid else valid
            case.body = named | dict(choices.sample(list(case.body.items()), min(1, len(case.body))))
        if case.path.endswith("/raw") and choices.random() < 0.5:
            case.query = {"topic": "t"}
        if case.path.endswith(("{job_id}/cancel", "{job_id}/retry")) and choices.random() < 0.5:
            case.query = {"subscriber": "s"}
        if case.path.endswith("/job-list") and choices.random() < 0.5:
            case.query = {"state": choices.choice(JOB_STATES)}
        if case.path_parameters and choices.random() < 0.8:
            case.path_parameters.update({name: fixtures[name] for name in case.path_parameters if name in fixtures})
        confine(case, endpoint)
        statuses[case.call_and_validate(checks=CHECKS, timeout=60).status_code] += 1

    send()
    return statuses


class Overdue(BaseException):
    """It is not an Exception, because Hypothesis would then repeat the request that hangs."""


def interrupt(*_: object) -> None:
    raise Overdue


def main() -> None:
    signal.signal(signal.SIGALRM, interrupt)
    print(f"HQUEUE_TEST_SEED={SEED}")
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as sink, broker(sys.argv[1]) as api:
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        schema = schemathesis.openapi.from_url(f"{api}/openapi.json")
        schema.validate()
        succeeded = 0
        overdue = []
        endpoint = f"127.0.0.1:{sink.server_address[1]}"
        for number, result in enumerate(schema.get_all_operations()):
            signal.alarm(DEADLINE_SECONDS)
            try:
                statuses = exercise(result.ok(), create_fixtures(api, f"fixture{number}"), endpoint)
            except Overdue:
                print(result.ok().label, f"has not ended within {DEADLINE_SECONDS} s", flush=True)
                overdue.append(result.ok().label)
                continue
            finally:
                signal.alarm(0)
            print(result.ok().label, dict(sorted(statuses.items())), flush=True)
            succeeded += min(statuses) < 300
        sink.shutdown()
        assert not overdue, f"these operations hung: {overdue}"
        assert succeeded >= 25, f"only {succeeded} operations ever succeeded"


if __name__ == "__main__":
    main()
