//! The causes of a worker's error reach only the callers that may consume the queue.

use hqueue_protocol::generated::{TConsumerFrame, TPushFailure, TPushResult};
use hqueue_protocol::text::shortened;
use hqueue_tests::http::{Http, text};
use hqueue_tests::job_changes::{change, wait_for_letters};
use hqueue_tests::security::Security;
use hqueue_tests::stream::Stream;
use hqueue_tests::{Broker, PATIENCE, Setup, wait, wait_for};
use serde_json::Value;

const OWN: &str = "cannot save";
const PRIVATE: &str = "ann@example.com";
/// The most bytes of a reason that an SDK sends.
const REASON_BYTES: usize = 1024;

/// Reasons as an SDK sends them. Shortening removes the marker from all but the first.
fn reasons() -> [String; 4] {
    [
        format!("{OWN}; caused by: no row for {PRIVATE}"),
        // The broker shortens this one.
        format!("{OWN} {}; caused by: {} {PRIVATE}", "x".repeat(350), "y".repeat(300)),
        format!("{OWN} {}; caused by: {} {PRIVATE}", "x".repeat(2000), "y".repeat(2000)),
        // The elision falls into a query, which the broker masks when a retry fails.
        format!("{OWN} http://shop.test/?q={}; caused by: {} {PRIVATE}", "x".repeat(2000), "y".repeat(2000)),
    ]
    .map(|reason| shortened(&reason, REASON_BYTES).into_owned())
}

/// A secured broker. The worker and the set-up use plaintext, which has every grant.
struct Scene {
    security: Security,
    broker: Broker,
}

impl Scene {
    fn start(options: &[&str]) -> Self {
        let security = Security::init();
        security.add("watcher", &["monitor:*"]);
        security.add("developer", &["consume:q"]);
        let flags = security.flags(&["--allow-plaintext"]);
        let before = Some("export HQUEUE_LOG=info,hqueue=debug".to_owned());
        let mut broker = Broker::prepared(Setup { flags, before, ..Setup::default() });
        security.start(&mut broker);
        broker.create("q", 1);
        broker.create("outages", 1);
        let common = ["add_subscriber", "q", "tasks", "--ordering", "key", "--history", "ttl", "--retry-min", "1h"];
        broker.run(&[&common[..], &["--retry-max", "1h"], options].concat()).text();
        Self { security, broker }
    }

    fn worker(&self) -> Stream {
        Stream::worker(&self.broker, "tasks", 1, &["save"])
    }

    /// Returns the job's id.
    fn enqueue(&self) -> String {
        let receipt = self.broker.run(&["put", "q", "--topic", "save", "--key", "a", "{}", "--format", "json"]).json();
        text(&receipt["job_id"]).to_owned()
    }

    /// Waits for a state, and returns the status.
    #[track_caller]
    fn reach(&self, job: &str, state: &str) -> Value {
        wait_for(&format!("job {job} is {state}"), PATIENCE, || {
            Some(self.broker.run(&["job", "q", job, "--format", "json"]).json()).filter(|status| status["state"] == state)
        })
    }

    fn http(&self, principal: &str) -> Http {
        let token = self.security.token(principal);
        Http::with_tls(&self.broker, &self.security.path("ca.pem")).header(&format!("Authorization: Bearer {token}"))
    }

    /// `request` is a command line, or a path of the HTTP API.
    fn answer(&self, principal: &str, request: &str) -> String {
        if request.starts_with('/') {
            return self.http(principal).get(&format!("/api/v1{request}")).to_string();
        }
        let words: Vec<_> = request.split(' ').chain(["--format", "json"]).collect();
        let done = self.security.run(&self.broker, principal, &words);
        format!("{}{}", done.text(), done.err)
    }

    /// Checks that each answer has the error, with its causes only for a consumer and an admin.
    #[track_caller]
    fn assert_hidden_from_a_monitor(&self, requests: &[&str]) {
        for request in requests {
            for (principal, sees_causes) in [("watcher", false), ("developer", true), ("admin", true)] {
                let answer = self.answer(principal, request);
                assert!(answer.contains(OWN) && answer.contains(PRIVATE) == sees_causes, "{principal}, {request}: {answer}");
            }
        }
    }

    #[track_caller]
    fn assert_job_is_hidden(&self, job: &str) {
        self.assert_hidden_from_a_monitor(&[
            &format!("job q {job}"),
            &format!("explain q {job}"),
            "attempts q tasks",
            &format!("/queues/q/jobs/{job}"),
            "/queues/q/subscribers/tasks/attempts",
        ]);
    }

    #[track_caller]
    fn assert_logged_without_causes(&self, event: &str, lines: usize) {
        let event = format!("event={event:?}");
        let count = || self.broker.log().lines().filter(|line| line.contains(&event) && line.contains(OWN)).count();
        wait(&event, PATIENCE, || count() >= lines);
        for output in [self.broker.log(), self.http("watcher").send("GET", "/metrics", "").body] {
            assert!(!output.contains(PRIVATE), "{output}");
        }
    }
}

fn fail_next_job(worker: &mut Stream, failure: TPushFailure, reason: &str) {
    let push = worker.pushes().remove(0);
    let result = TPushResult::new(push.push_i_d, 0, failure.0, reason.to_owned(), None, None, None, None);
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
}

#[test]
fn a_job_that_waits_for_its_retry_shows_its_causes_only_to_consumers() {
    for reason in reasons() {
        let scene = Scene::start(&[]);
        let job = scene.enqueue();
        let mut worker = scene.worker();
        fail_next_job(&mut worker, TPushFailure::FAILED, &reason);
        scene.reach(&job, "retrying");
        scene.assert_job_is_hidden(&job);
        scene.assert_hidden_from_a_monitor(&[
            "status",
            "status q",
            "list_subscribers q",
            "jobs q tasks",
            "/status",
            "/overview",
            "/subscribers",
            "/queues/q/status",
            "/queues/q/subscribers",
            "/queues/q/subscribers/tasks",
            "/queues/q/subscribers/tasks/jobs",
            "/queues/q/subscribers/tasks/job-list?state=retrying",
        ]);
        scene.assert_logged_without_causes("call_failed", 1);
    }
}

#[test]
fn a_dead_job_shows_its_causes_only_to_consumers() {
    for reason in reasons() {
        let scene = Scene::start(&[]);
        let job = scene.enqueue();
        let mut worker = scene.worker();
        for deaths in [1, 2] {
            if deaths == 2 {
                change(&scene.broker, "retry", &job);
            }
            fail_next_job(&mut worker, TPushFailure::REJECTED, &reason);
            scene.assert_logged_without_causes("dead_lettered", deaths);
            scene.reach(&job, "dead");
            wait_for_letters(&scene.broker, 1);
            scene.assert_job_is_hidden(&job);
            scene.assert_hidden_from_a_monitor(&["/queues/q/subscribers/tasks/job-list?state=dead"]);
        }
    }
}

#[test]
fn a_monitor_cannot_search_for_a_cause() {
    let scene = Scene::start(&[]);
    scene.enqueue();
    let mut worker = scene.worker();
    fail_next_job(&mut worker, TPushFailure::REJECTED, &reasons()[0]);
    wait_for_letters(&scene.broker, 1);
    let search = format!("dlq list q tasks --error {PRIVATE}");
    assert!(scene.answer("developer", &search).contains(PRIVATE));
    scene.security.run(&scene.broker, "watcher", &search.split(' ').collect::<Vec<_>>()).refused(1, &["consume:q"]);
    for route in ["dead-letters", "dead-letter-count"] {
        let path = format!("queues/q/subscribers/tasks/{route}?error={PRIVATE}");
        scene.http("watcher").send("GET", &path, "").problem(403, "consume:q");
    }
    scene.assert_logged_without_causes("dead_lettered", 1);
}

#[test]
fn a_blocked_partition_shows_its_causes_only_to_consumers() {
    let scene = Scene::start(&["--on-poison", "block", "--max-attempts", "1"]);
    scene.broker.run(&["set_subscriber", "q", "tasks", "--ordering", "partition"]).text();
    let job = scene.enqueue();
    let mut worker = scene.worker();
    fail_next_job(&mut worker, TPushFailure::FAILED, &reasons()[0]);
    wait("it blocks", PATIENCE, || scene.broker.subscription("q", "tasks").state() == "blocked");
    scene.assert_job_is_hidden(&job);
    scene.assert_hidden_from_a_monitor(&["status", "status q", "/queues/q/subscribers/tasks"]);
    scene.assert_logged_without_causes("call_failed", 1);
}

#[test]
fn the_history_keeps_the_causes_and_a_letter_that_was_given_up_names_them() {
    let mut scene = Scene::start(&[]);
    let job = scene.enqueue();
    let mut worker = scene.worker();
    fail_next_job(&mut worker, TPushFailure::FAILED, &reasons()[0]);
    scene.reach(&job, "retrying");
    scene.broker.run(&["set_subscriber", "q", "tasks", "--give-up-after", "1s"]).text();
    wait_for_letters(&scene.broker, 1);
    let letter = scene.broker.run(&["dlq", "list", "q", "tasks", "--format", "json"]).json();
    let error = format!("it was not finished in time (--give-up-after); last error: {}", reasons()[0]);
    assert_eq!(text(&letter["last_error"]), error);
    assert_eq!(text(&scene.reach(&job, "dead")["error"]), error);
    scene.assert_logged_without_causes("dead_lettered", 1);

    drop(worker);
    scene.broker.stop();
    scene.security.start(&mut scene.broker);
    scene.reach(&job, "dead");
    scene.assert_job_is_hidden(&job);
}

#[test]
fn an_event_of_notify_has_no_causes() {
    let scene = Scene::start(&["--notify", "outages", "--notify-after", "1s"]);
    scene.enqueue();
    let mut worker = scene.worker();
    fail_next_job(&mut worker, TPushFailure::FAILED, &reasons()[0]);
    let events = || scene.answer("admin", "scan outages");
    wait("the outage is announced", PATIENCE, || events().contains("subscriber.failing"));
    assert!(events().contains(OWN) && !events().contains(PRIVATE), "{}", events());
}
