"""The release's SDKs run jobs on this broker. Its own conformance suite drives them."""

import re

import pytest

from release import RELEASE, run_suite, uses_maven

TESTS = [
    "test_the_receipt_and_the_handler_have_the_same_id",
    "test_the_status_passes_on_what_the_broker_knows",
    "test_a_task_has_its_own_attempts_and_backoff",
    "test_only_a_final_failure_is_an_error",
    "test_jobs_of_every_kind_keep_the_order_of_their_key",
    "test_a_named_job_is_replaced_kept_and_cancelled",
    "test_schedules_are_declared_and_stale_ones_are_reported",
    "test_slots_limit_a_task_and_leave_the_others_free",
    "test_only_a_key_orders_jobs_and_a_stop_drains_them",
]


@pytest.mark.parametrize("language", ["python", pytest.param("java", marks=uses_maven), "go", "typescript", "rust"])
def test_the_sdk_runs_jobs(language: str) -> None:
    command = ["sdk/conformance/run", language, "-n", "2", "-k", " or ".join(TESTS)]
    output = run_suite(command, RELEASE, CARGO_TARGET_DIR=RELEASE / "target")
    assert re.search(rf"^{len(TESTS)} passed\b", output, re.MULTILINE), "the release does not have exactly these tests"
