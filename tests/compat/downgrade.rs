//! Going back to 0.1.5 loses no job. `HQUEUE_OLD_BIN` names that release's program. See `README.md` in this directory.

use hqueue_tests::deferred::run;
use hqueue_tests::job_changes::PendingChanges;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::{Broker, Setup};

#[test]
fn a_pending_retry_is_a_dead_letter_and_a_cancellation_takes_no_other_job() {
    assert!(std::env::var_os("HQUEUE_OLD_BIN").is_some(), "set HQUEUE_OLD_BIN to the program of 0.1.5");
    for is_killed in [false, true] {
        let mut current = Broker::start();
        current.create("q", 2);
        let changes = PendingChanges::begin(&current);
        if is_killed {
            current.kill();
        } else {
            current.stop();
        }

        let before = Some(r#"exec "$HQUEUE_OLD_BIN" "$@""#.to_owned());
        let released = Broker::with(Setup { data: Some(current.data()), before, ..Setup::default() });
        run(&released, "jobs q tasks --state queued").refused(1, &["upgrade"]);
        run(&released, "unpause q tasks").text();
        released.wait_for_no_lag("q", "tasks");
        assert_eq!(values(&letters(&released, "q", "tasks")), ["dead"]);
        run(&released, "dlq redrive q tasks --yes").text();
        assert!(letters(&released, "q", "tasks").is_empty());

        // These two were cancelled in the partition, and run if they had not been swept yet.
        let mut runs = changes.hook.runs();
        runs.retain(|value| !["cancelled", "selected"].contains(&value.as_str()));
        assert_eq!(runs, ["dead", "dead", "earlier", "later", "scheduled"]);
    }
}
