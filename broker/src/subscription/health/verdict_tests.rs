//! What becomes of each kind of failed call in each situation. `verdicts.txt` has the expected table.

use std::fmt::Write;
use std::time::Duration;

use hqueue_delivery::{AttemptLimit, Failure, FailureOrigin, Reply, Suspicion};
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::*;
use crate::subscription::outcome::{Outcome, UnclearFailure};

const STEP: Duration = Duration::from_millis(1);
const JOB: Place = (0, MessageId::new(1, 0));

/// Each situation is a list of these conditions. Without any, a listener fails on a message that has failed before, nothing has succeeded
/// since, and the subscriber's streak has room.
const SITUATIONS: &[&str] = &[
    "",
    "first-failure",
    "evidence",
    "full",
    "full evidence",
    "answered",
    "answered full",
    "answered first-failure",
    "overlapped",
    "overtaken",
    "overtaken full",
    "substitute",
    "substitute answered",
    "substitute evidence",
    "substitute worker",
    "worker suspect",
    "worker suspect apart",
    "worker suspect apart full",
    "worker suspect apart full evidence",
    "answered apart",
    "worker own-attempts full",
    "worker own-attempts substitute",
    "worker own-attempts suspect apart full",
    "worker task",
    "worker task full",
    "worker task task-full",
    "worker task task-full evidence",
    "worker task task-full evidence task-evidence",
    "worker task task-full evidence holds-up",
    "worker task task-full full holds-up",
    "worker task task-full evidence suspect apart",
    "worker task evidence promised",
    "worker task evidence promised holds-up",
    "worker task full promised",
    "redrive",
    "redrive full",
    "redrive overlapped",
    "redrive substitute",
    "redrive single-requests",
    "redrive worker task task-full",
    "redrive worker own-attempts suspect apart",
];

fn outcomes() -> [(&'static str, Outcome); 11] {
    let unclear = |has_timed_out, can_ping| Outcome::Doubtful {
        reason: String::new(),
        doubt: UnclearFailure { has_timed_out, can_ping, may_be_too_large: false },
    };
    [
        ("error", Outcome::Failed(String::new())),
        ("overrun", Outcome::Overrun(String::new())),
        ("lost", Outcome::Lost(String::new())),
        ("broken", unclear(false, true)),
        ("timeout", unclear(true, true)),
        ("proxy", unclear(false, false)),
        ("no-reply", unclear(true, false)),
        ("too-large", Outcome::TooLarge(String::new())),
        ("unsent", Outcome::Unsent(String::new())),
        ("busy", Outcome::BUSY),
        ("rejected", Outcome::Rejected(String::new())),
    ]
}

/// A streak with one place, which a dead letter may have taken.
fn streak(is_full: bool, now: Instant) -> FailureStreak {
    let mut streak = FailureStreak::new(1);
    streak.restore(1, is_full.into(), now);
    streak
}

fn verdict(situation: &str, outcome: &Outcome) -> String {
    let has = |condition| situation.split(' ').any(|word| word == condition);
    let failed = Instant::now();
    let [succeeded, began, overtook, ended] = [1, 2, 3, 4].map(|steps| failed + STEP * steps);
    let policy = if has("worker") { HealthPolicy::WORKER } else { HealthPolicy::LISTENER };
    let mut health = Health::new(&SubscriptionConfig::default(), policy);
    let mut task = TaskHealth::default();
    if has("substitute") {
        let earlier = Trial { started: failed, is_probe: false };
        health.on_error(earlier, (1, MessageId::MIN), false, failed);
    }
    if has("evidence") {
        health.on_accepted(succeeded);
    }
    if has("overtaken") {
        health.on_accepted(overtook);
    }
    if has("task-evidence") {
        task.on_consumed(succeeded, succeeded);
    }
    if has("overlapped") {
        health.begin(began);
    }
    health.on_ping_answered(has("answered"));
    task.streak = streak(has("task-full"), began);
    let mut common = streak(has("full"), began);
    let since = (!has("first-failure")).then_some(failed);
    let origin = match (has("redrive"), has("promised")) {
        (true, _) => FailureOrigin::Redrive,
        (false, true) => FailureOrigin::CallWithPromisedRetry,
        (false, false) => FailureOrigin::Call,
    };
    let case = Case {
        trial: health.begin(began),
        outcome,
        messages: 1,
        first: JOB,
        suspicion: Suspicion { failures: since.map_or(0, |_| 1), since, losses: if has("suspect") { 2 } else { 0 } },
        was_apart: has("apart"),
        has_substitute: has("substitute"),
        origin,
        attempt: 1,
        limit: AttemptLimit::of_subscriber(10).for_task(has("own-attempts").then_some(5)),
        has_single_requests: has("single-requests"),
        retry_after: None,
        holds_up_others: has("holds-up"),
        waiting: 0,
    };
    let reply = reply_to(case, &mut health, &mut common, has("task").then_some(&mut task), ended);
    let has_place = |streak: &FailureStreak| streak.charged().next().is_some();
    let places = [(has_place(&common), "S"), (has_place(&task.streak), "T")];
    describe(reply) + &places.map(|(is_taken, mark)| if is_taken { mark } else { "" }).concat()
}

fn describe(reply: Reply) -> String {
    let Reply::Failed(Failure { is_attempt, has_evidence, is_outage, is_spared, is_crash, retry_after: None }) = reply else {
        return match reply {
            Reply::Inconclusive => "again",
            Reply::Lost => "lost",
            Reply::Rejected => "rejected",
            Reply::Busy { .. } => "busy",
            _ => panic!("{reply:?} is no reply to a failure"),
        }
        .to_owned();
    };
    let word = match (is_attempt, is_spared) {
        (true, _) => "counts",
        (false, true) => "spared",
        (false, false) => "waits",
    };
    let flags = [(has_evidence, "E"), (is_outage, "O"), (is_crash, "C")];
    word.to_owned() + &flags.map(|(is_set, mark)| if is_set { mark } else { "" }).concat()
}

#[test]
fn each_failure_has_its_recorded_verdict() {
    let mut table = String::new();
    let mut add_row = |cells: [String; 11], situation: &str| {
        let cells = cells.map(|cell| format!("{cell:11}")).concat();
        writeln!(table, "{}", format!("{cells}{situation}").trim_end()).unwrap();
    };
    add_row(outcomes().map(|(name, _)| name.to_owned()), "SITUATION");
    for situation in SITUATIONS {
        add_row(outcomes().map(|(_, outcome)| verdict(situation, &outcome)), situation);
    }
    let (_legend, recorded) = include_str!("verdicts.txt").split_once("\n\n").unwrap();
    assert!(table == recorded, "the verdicts are now:\n{table}");
}
