//! Cancelling, retrying and listing the jobs of the subscriber `tasks` in the queue `q`, on any store.

#![expect(clippy::missing_panics_doc, reason = "these are assertions")]

use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};

use crate::attempts::rejection;
use crate::deferred::run;
use crate::http::{Http, text};
use crate::letters::{letters, values};
use crate::webhook::{Receiver, status};
use crate::{Broker, PATIENCE, wait, wait_for};

/// The subscriber's webhook. Until it is repaired, it rejects the values that start with `dead`, fails those with `retrying`, and does not
/// answer those with `running`.
#[derive(Debug)]
pub struct Hook {
    pub receiver: Receiver,
    repaired: Arc<OnceLock<()>>,
}

impl Hook {
    /// The queue has to exist.
    #[must_use]
    pub fn subscribe(broker: &Broker) -> Self {
        let repaired = Arc::new(OnceLock::new());
        let shared = Arc::clone(&repaired);
        let receiver = Receiver::start(move |_, request| match request.body.split('-').next() {
            _ if shared.get().is_some() => status("200"),
            Some("dead") => rejection("no stock"),
            Some("retrying") => status("500"),
            Some("running") => {
                shared.wait();
                status("200")
            }
            _ => status("200"),
        });
        let options = [("ordering", "key"), ("retry-min", "1h"), ("retry-max", "1h"), ("call-timeout", "5m")];
        broker.subscribe("q", "tasks", &receiver.url(), &options);
        Self { receiver, repaired }
    }

    pub fn repair(&self) {
        self.repaired.get_or_init(|| ());
    }

    /// The value of each request so far, sorted.
    #[must_use]
    pub fn runs(&self) -> Vec<String> {
        let mut bodies = self.receiver.bodies();
        bodies.sort();
        bodies
    }
}

impl Drop for Hook {
    fn drop(&mut self) {
        self.repair();
    }
}

/// Returns the job's id. The value is also the key. A value that starts with `scheduled` is due in an hour.
pub fn enqueue(broker: &Broker, task: &str, value: &str) -> String {
    let mut put = json!({"messages": [{"topic": task, "value": value, "headers": {"hq-key": value}}]});
    if value.starts_with("scheduled") {
        put["delay"] = json!("1h");
    }
    text(&Http::new(broker).post("queues/q/messages", put)["job_ids"][0]).to_owned()
}

/// Waits for a state, also through a failover, and returns the status.
#[track_caller]
pub fn reach(broker: &Broker, job: &str, state: &str) -> Value {
    let mut seen = Value::Null;
    wait_for(&format!("job {job} is {state}"), PATIENCE, || {
        let reply = Http::new(broker).send("GET", &format!("queues/q/jobs/{job}?subscriber=tasks"), "");
        let status = (reply.status != 503).then(|| reply.ok())?;
        if status["state"] != state && status["state"] != seen {
            // The test shows this only if it fails.
            eprintln!("waiting for {state}: {status}");
            seen = status["state"].clone();
        }
        (status["state"] == state).then_some(status)
    })
}

/// A job can be reported dead before its letter is stored.
#[track_caller]
pub fn wait_for_letters(broker: &Broker, count: usize) {
    wait("the dead letters are stored", PATIENCE, || letters(broker, "q", "tasks").len() == count);
}

/// Runs `cancel` or `retry`, which must be applied, and returns the status.
#[track_caller]
pub fn change(broker: &Broker, verb: &str, job: &str) -> Value {
    let status = broker.run(&[verb, "q", job, "--format", "json"]).json();
    assert_eq!(json!([status["applied"], status["job_id"]]), json!([true, job]));
    status
}

/// The ids on all pages of a state, with at most two on each. `filter` continues the query.
#[track_caller]
#[must_use]
pub fn listed(broker: &Broker, state: &str, filter: &str) -> Vec<String> {
    let mut ids = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = Http::new(broker).get(&format!("queues/q/subscribers/tasks/job-list?state={state}&limit=2{filter}{cursor}"));
        let jobs = page["jobs"].as_array().unwrap();
        assert!(jobs.len() <= 2 && jobs.iter().all(|job| job["state"] == state), "{page}");
        assert_eq!(page["warnings"], json!([]));
        ids.extend(jobs.iter().map(|job| text(&job["job_id"]).to_owned()));
        let Some(next) = page["cursor"].as_str() else { return ids };
        cursor = format!("&cursor={next}");
    }
}

/// Cancellations and retries that are stored while the subscriber is paused.
#[derive(Debug)]
pub struct PendingChanges {
    pub hook: Hook,
    /// A dead job and a scheduled one that were retried, and two that were left alone.
    wanted: [String; 4],
    cancelled: [String; 3],
}

impl PendingChanges {
    /// The queue has to exist.
    #[must_use]
    pub fn begin(broker: &Broker) -> Self {
        Self::begin_with(broker, || ())
    }

    /// Calls `after_first_job` when one job has ended, and before any change.
    #[must_use]
    pub fn begin_with(broker: &Broker, after_first_job: impl FnOnce()) -> Self {
        let hook = Hook::subscribe(broker);
        let dead = enqueue(broker, "mail", "dead");
        wait_for_letters(broker, 1);
        broker.wait_for_no_lag("q", "tasks");
        after_first_job();
        run(broker, "pause q tasks").text();
        hook.repair();
        let jobs =
            [("mail", "earlier"), ("mail", "cancelled"), ("news", "selected"), ("mail", "scheduled"), ("mail", "scheduled-2")];
        let [earlier, by_id, selected, scheduled, unwanted] = jobs.map(|(task, value)| enqueue(broker, task, value));
        assert_eq!(run(broker, "cancel q --task news --yes --format json").json()["jobs"], 1);
        let later = enqueue(broker, "news", "later");
        for job in [&dead, &scheduled] {
            assert_eq!(change(broker, "retry", job)["state"], "queued");
        }
        for job in [&unwanted, &by_id] {
            assert_eq!(change(broker, "cancel", job)["state"], "skipped");
        }
        Self { hook, wanted: [dead, scheduled, earlier, later], cancelled: [by_id, selected, unwanted] }
    }

    pub fn check_pending(&self, broker: &Broker) {
        for job in &self.wanted {
            reach(broker, job, "queued");
        }
        self.check_cancelled(broker);
        let mut queued = listed(broker, "queued", "");
        queued.sort();
        let mut wanted = self.wanted.clone();
        wanted.sort();
        assert_eq!(queued, wanted);
        assert_eq!(self.hook.runs(), ["dead"]);
    }

    /// Lets the jobs run.
    pub fn finish(&self, broker: &Broker) {
        run(broker, "unpause q tasks").text();
        for job in &self.wanted {
            reach(broker, job, "succeeded");
        }
        broker.wait_for_no_lag("q", "tasks");
        self.check_cancelled(broker);
        assert_eq!(self.hook.runs(), ["dead", "dead", "earlier", "later", "scheduled"]);
    }

    fn check_cancelled(&self, broker: &Broker) {
        for job in &self.cancelled {
            assert_eq!(reach(broker, job, "skipped")["reason"], "cancelled");
        }
        assert_eq!(values(&letters(broker, "q", "tasks")), [""; 0]);
        assert_eq!(listed(broker, "scheduled", ""), [""; 0]);
    }
}
