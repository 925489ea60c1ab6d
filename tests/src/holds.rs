//! Unfinished jobs outlast the TTL, on any store.

#![expect(clippy::missing_panics_doc, reason = "these are assertions")]

use hqueue_protocol::generated::TQueueSpec;

use crate::deferred::run;
use crate::job_changes::{enqueue, reach};
use crate::webhook::{Receiver, status};
use crate::{Broker, PATIENCE, wait};

/// What the code of a task layer says about `q`.
#[must_use]
pub fn jobs_spec(ttl_seconds: Option<i64>) -> TQueueSpec {
    TQueueSpec {
        name: Some("q".into()),
        partitions: Some(1),
        ttl_seconds: ttl_seconds.or(Some(604_800)),
        ttl_is_default: Some(ttl_seconds.is_none()),
        purpose: Some("jobs".to_owned()),
        ..TQueueSpec::default()
    }
}

/// Returns once everything that was put so far is older than a TTL of one second.
pub fn pass_ttl(broker: &Broker) {
    // It exists after the first call.
    let _ = broker.run(&["create", "timer", "--partitions", "1", "--ttl", "1s"]);
    broker.put("timer", 0, &["tick"]);
    wait("a second has passed", PATIENCE, || broker.scan("timer", 0).is_empty());
}

/// The subscribers that the status of `q` names for holding messages past the TTL.
#[must_use]
pub fn named_holders(broker: &Broker) -> Vec<Option<String>> {
    let problems = broker.status("q").problems.into_iter().flatten();
    problems.filter(|problem| problem.kind.as_deref() == Some("past_ttl")).map(|problem| problem.subscriber).collect()
}

/// Ends with an empty queue `q`.
pub fn check_jobs_outlast_the_ttl(broker: &mut Broker) {
    run(broker, "create q --partitions 1 --ttl 1s").text();
    let receiver = Receiver::start(|_, _| status("200"));
    broker.subscribe("q", "tasks", &receiver.url(), &[("give-up-after", "never")]);
    enqueue(broker, "mail", "finished");
    broker.wait_for_no_lag("q", "tasks");
    run(broker, "pause q tasks").text();
    let held = enqueue(broker, "mail", "held");
    let stored = |broker: &Broker| broker.scan("q", 0).iter().map(|message| message.text().to_owned()).collect::<Vec<_>>();
    for _ in 0..2 {
        pass_ttl(broker);
        wait("only the finished job has expired", PATIENCE, || stored(broker) == ["held"]);
        reach(broker, &held, "queued");
        assert_eq!(named_holders(broker), [Some("tasks".to_owned())]);
        broker.stop();
        broker.restart();
    }
    run(broker, "alter q --ttl 2s --yes").text();
    run(broker, "seek q tasks earliest").text();
    run(broker, "unpause q tasks").text();
    wait("the job has run and expired", PATIENCE, || stored(broker).is_empty());
    assert_eq!(receiver.bodies(), ["finished", "held"]);
    assert_eq!((broker.subscription("q", "tasks").expired(), named_holders(broker)), (0, Vec::new()));
}
