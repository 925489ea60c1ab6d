//! A verdict as it is answered: by names for programs, and in a sentence for people.

use std::time::Duration;

use hqueue_delivery::Stale;
use hqueue_protocol::duration;
use hqueue_protocol::generated::{TCallDetails, TMessageID, TMessageStanding};
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::MissingReason;

use super::delay::Delay;
use super::facts::{Facts, Letter};
use super::outcome::JobOutcome;
use super::verdict::{Reason, Verdict, Wait, of_gone, wait_of_retry, was_buried};
use crate::catalog::letter_format::Removal;
use crate::partition::Found;
use crate::peer::calls::FormerLetter;
use crate::problem::redaction::redacted;
use crate::subscription::{Call, CallResult, Mover, What};
use crate::time::Moment;

/// Of the calls that carried a message the last so many are told.
const CALLS: usize = 20;

/// The state of a message in its queue, and the same in a sentence.
pub(super) fn of_message(found: &Found, newest: Option<MessageId>) -> (&'static str, String) {
    match found {
        Found::Stored(_) => ("stored", "it is stored".to_owned()),
        Found::Never { next: Some(next) } => ("never", format!("no message ever had this id: the next one is {next}")),
        Found::Never { next: None } => {
            let newest = newest.map_or_else(|| "the partition is empty".to_owned(), |id| format!("the newest is {id}"));
            ("never", format!("no message has this id yet: {newest}"))
        }
        Found::Gone { why, certain: true } => (of_gone(*why), format!("it is no longer stored: {}", why_gone(*why))),
        Found::Gone { why, certain: false } => {
            ("gone", format!("it is not stored, and may never have existed: messages around it {}", why_around(*why)))
        }
    }
}

const fn why_around(why: MissingReason) -> &'static str {
    match why {
        MissingReason::Expired => "have expired",
        MissingReason::Truncated => "were removed by truncate_queue",
        MissingReason::Dropped => "were dropped to make room for newer ones",
        MissingReason::Damaged => "are damaged on the disk",
    }
}

const fn why_gone(why: MissingReason) -> &'static str {
    match why {
        MissingReason::Expired => "older than the time to live",
        MissingReason::Truncated => "removed by truncate_queue",
        MissingReason::Dropped => "dropped to make room for newer ones",
        MissingReason::Damaged => "its bytes on the disk are damaged",
    }
}

impl Verdict {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Delivered { .. } | Self::Committed { .. } => "delivered",
            Self::Redriven { .. } | Self::LetterRemoved(FormerLetter { removal: Some(Removal::Accepted), .. }) => "redriven",
            Self::InFlight(_) => "in_flight",
            Self::Waiting(_) | Self::Retried(_) => "waiting",
            Self::Filtered { .. } => "filtered",
            Self::Gone(why) => of_gone(*why),
            Self::DeadLettered(_) | Self::LetterAway { .. } => "dead_lettered",
            Self::LetterGone { .. } | Self::LetterRemoved(_) => "letter_gone",
            Self::PassedOver { .. } | Self::Cancelled { .. } => "passed_over",
            Self::BelowCheckpoint => "below_checkpoint",
            Self::BeforeStart => "before_start",
            Self::NotRead => "not_read",
        }
    }
}

/// What is answered for one subscription.
pub(super) fn standing(subscriber: &[u8], facts: &Facts, verdict: &Verdict) -> TMessageStanding {
    let outcome = JobOutcome::of(facts, verdict);
    // Not by default: that of the generated code is full of empty texts.
    let mut told = TMessageStanding {
        subscriber: Some(subscriber.to_vec()),
        state: Some(verdict.name().to_owned()),
        reason: None,
        text: Some(text(facts, verdict, Content::Shown) + &about_letters(facts, verdict)),
        time: None,
        endpoint: None,
        attempts: None,
        last_error: None,
        behind: None,
        ahead: None,
        wait_ms: None,
        letter_i_d: facts.letter.as_ref().map(|letter| wire(letter.id)),
        calls: Some(calls(facts)),
        outcome: Some(outcome.state.name().to_owned()),
        outcome_reason: outcome.reason.map(str::to_owned),
        redacted_text: Some(text(facts, verdict, Content::Hidden) + &about_letters(facts, verdict)),
    };
    match verdict {
        Verdict::Delivered { at, call } | Verdict::Redriven { at, call } => {
            told.time = Some(at.to_string());
            told.endpoint = Some(call.endpoint.to_string());
            told.attempts = Some(count(call.attempt));
        }
        Verdict::InFlight(call) => {
            told.time = Some(call.began.to_string());
            told.endpoint = Some(call.endpoint.to_string());
            told.attempts = Some(count(call.attempts.saturating_add(1)));
        }
        Verdict::Waiting(wait) => {
            told.reason = Some(wait.reason.name().to_owned());
            told.time = wait.since.map(|since| since.to_string());
            told.endpoint = wait.endpoint.as_ref().map(ToString::to_string);
            told.attempts = wait.attempts.map(count);
            told.last_error = error_of(facts, wait);
            told.behind = wait.behind.map(wire);
            told.ahead = Some(i64::try_from(facts.ahead).unwrap_or(i64::MAX));
            told.wait_ms = wait.wait.map(|wait| i64::try_from(wait.as_millis()).unwrap_or(i64::MAX));
        }
        Verdict::Cancelled { at } => told.time = at.map(|at| at.to_string()),
        Verdict::Retried(letter) => {
            told.reason = Some(wait_of_retry(facts, letter).reason.name().to_owned());
            told.attempts = Some(count(letter.attempts));
            told.last_error = Some(last_reply(facts, letter).to_owned());
        }
        Verdict::DeadLettered(letter) => {
            told.attempts = Some(count(letter.attempts));
            told.last_error = Some(letter.error.clone());
        }
        Verdict::LetterRemoved(letter) => {
            let is_accepted = letter.removal == Some(Removal::Accepted);
            told.time = Some(Moment(if is_accepted { letter.removed_ms } else { letter.stored_ms }).to_string());
            told.attempts = Some(count(letter.attempts));
            told.last_error = Some(letter.error.clone());
        }
        Verdict::Committed { at } | Verdict::LetterAway { at } | Verdict::LetterGone { at } | Verdict::PassedOver { at, .. } => {
            told.time = Some(at.to_string())
        }
        Verdict::Filtered { .. } | Verdict::Gone(_) | Verdict::BelowCheckpoint | Verdict::BeforeStart | Verdict::NotRead => {}
    }
    told
}

pub(super) const fn wire(id: MessageId) -> TMessageID {
    TMessageID { timestamp: Some(id.timestamp), sequence_i_d: Some(id.sequence) }
}

fn count(n: u32) -> i32 {
    i32::try_from(n).unwrap_or(i32::MAX)
}

/// An error has to do with some waits only.
fn error_of(facts: &Facts, wait: &Wait) -> Option<String> {
    match wait.reason {
        Reason::Blocked | Reason::Retrying | Reason::Postponed => facts.obstacle_error.clone(),
        Reason::Broken | Reason::DeadLetterQueue | Reason::EndpointAway | Reason::Failing => facts.last_error.clone(),
        _ => None,
    }
}

/// Why the latest call of a retried letter did not succeed. The letter does not keep the reason of a deferral.
fn last_reply<'a>(facts: &'a Facts, letter: &'a Letter) -> &'a str {
    facts.last_redelivery().filter(|call| call.is_busy()).and_then(|call| call.result.error()).unwrap_or(&letter.error)
}

fn calls(facts: &Facts) -> Vec<TCallDetails> {
    let detail = |past: &super::facts::Past| match &past.event.what {
        // The tries to connect would crowd out the calls that the webhook has answered. `attempts` lists them.
        What::Call(call) if call.is_cut_off() && hqueue_metadata::is_webhook(&call.endpoint) => None,
        What::Call(call) if past.carried => Some(TCallDetails {
            time: Some(past.event.at.to_string()),
            endpoint: Some(call.endpoint.to_string()),
            attempt: Some(count(call.attempt)),
            result: Some(result(facts.id, call)),
            trace: call.trace.clone(),
            duration_ms: call.began().map(|began| past.event.at.0.saturating_sub(began.0).max(0)),
            outcome: call.outcome_name().filter(|_| past.is_own_call(facts.id)).map(str::to_owned),
            status: call.details.as_ref().and_then(|details| details.status).map(i32::from),
        }),
        _ => None,
    };
    let mut calls: Vec<TCallDetails> = facts.past.iter().rev().filter_map(detail).take(CALLS).collect();
    calls.reverse();
    calls
}

/// What came of a call for one message of it.
fn result(id: MessageId, call: &Call) -> String {
    match (&call.result, call.consumed_to) {
        (CallResult::Consumed, Some(to)) if id > to => format!("consumed up to {to} only"),
        (CallResult::Consumed, _) => "consumed".to_owned(),
        (CallResult::Busy(None), _) => "the subscriber was busy (-2)".to_owned(),
        (CallResult::Busy(Some(reason)), _) => format!("the subscriber was busy (-2): {reason}"),
        (CallResult::Refused(error), _) if call.first == id => format!("permanently rejected (-3): {error}"),
        (CallResult::Refused(_), _) => format!("{} was permanently rejected (-3)", call.first),
        (CallResult::Failed(reason) | CallResult::NoAnswer(reason), _) => reason.to_string(),
    }
}

fn text(facts: &Facts, verdict: &Verdict, content: Content) -> String {
    match verdict {
        Verdict::Delivered { at, call } | Verdict::Redriven { at, call } if call.acknowledged_error().is_some() => {
            format!("failed on {} at {at}, and was acknowledged without a retry or a dead letter", call.endpoint)
        }
        Verdict::Delivered { at, call } if call.is_redelivery => format!("delivered, then resent to {} at {at}", call.endpoint),
        Verdict::Delivered { at, call } => format!("delivered to {} at {at}, attempt {}", call.endpoint, call.attempt),
        Verdict::Committed { at } => format!("committed by a pull consumer at {at}"),
        Verdict::Redriven { at, call } => {
            let how = if was_buried(facts) { "dead-lettered, then redriven" } else { "redriven or resent" };
            format!("{how}: accepted by {} at {at}", call.endpoint)
        }
        Verdict::InFlight(call) if call.is_redelivery => {
            format!("being redriven or resent: in a call to {} since {}", call.endpoint, call.began)
        }
        Verdict::InFlight(call) => {
            format!("in a call to {} since {}, attempt {}", call.endpoint, call.began, call.attempts.saturating_add(1))
        }
        Verdict::Waiting(wait) => waiting(facts, wait, content),
        Verdict::Filtered { then: false } => "excluded by the topic filter or a condition on headers".to_owned(),
        Verdict::Filtered { then: true } => "excluded by the topic filter that applied at the time".to_owned(),
        Verdict::Gone(why) => format!("removed before delivery: {}", why_gone(*why)),
        Verdict::DeadLettered(letter) => {
            format!(
                "dead-lettered after {}, in the dead-letter queue as {}: {}",
                attempts(letter.attempts),
                letter.id,
                content.error(&letter.error)
            )
        }
        Verdict::Retried(letter) => {
            let wait = wait_of_retry(facts, letter);
            let error = content.error(last_reply(facts, letter));
            format!("dead-lettered, then retried; {}{}; last error: {error}", cause(facts, &wait), shortage(facts, &wait))
        }
        Verdict::Cancelled { at: Some(at) } => format!("cancelled at {at}"),
        Verdict::Cancelled { at: None } => "cancelled".to_owned(),
        Verdict::LetterAway { at } => format!("dead-lettered at {at}"),
        Verdict::LetterGone { at } => format!("dead-lettered at {at}; the dead letter has since been dropped or has expired"),
        Verdict::LetterRemoved(letter) => removed(letter, content),
        Verdict::PassedOver { at, by: Mover::Hand } => format!("skipped at {at}: the checkpoint was moved by hand"),
        Verdict::PassedOver { at, by: Mover::Task(Stale::Missed) } => {
            format!("skipped at {at}: a later occurrence of its schedule was waiting")
        }
        Verdict::PassedOver { at, by: Mover::Task(Stale::Duplicate) } => {
            format!("skipped at {at}: an equal unique job began after it was stored, and succeeded")
        }
        Verdict::PassedOver { at, by: Mover::Task(Stale::Expired) } => {
            format!("skipped at {at}: it was older than its task's expires")
        }
        Verdict::PassedOver { at, by: Mover::Interruption } => {
            format!("skipped by a seek at {at}, during a call that may have run it")
        }
        Verdict::PassedOver { at, .. } => format!("skipped by a seek at {at}"),
        Verdict::BelowCheckpoint => finished_without_details(facts),
        Verdict::BeforeStart => "before the start: it was put before the subscription began".to_owned(),
        Verdict::NotRead => "the subscriber does not read this partition".to_owned(),
    }
}

fn removed(letter: &FormerLetter, content: Content) -> String {
    let how = match letter.removal {
        Some(Removal::Accepted) => "redriven and accepted",
        Some(Removal::Dropped) => "dropped",
        _ => "dropped or redriven",
    };
    let tries = attempts(letter.attempts);
    format!(
        "dead-lettered at {} after {tries}, then {how} at {}: {}",
        Moment(letter.stored_ms),
        Moment(letter.removed_ms),
        content.error(&letter.error)
    )
}

fn finished_without_details(facts: &Facts) -> String {
    let is_after_checkpoint = facts.standing.as_ref().is_some_and(|standing| standing.is_after_checkpoint);
    let place = if is_after_checkpoint { "finished before an earlier message" } else { "below the checkpoint" };
    let otherwise = if facts.was_unwanted {
        ", or an earlier topic filter excluded it"
    } else if facts.gone.is_some() {
        ", or it was removed before delivery"
    } else if facts.letters_away.is_none() {
        "; it left no dead letter, so it was delivered unless a seek, an earlier filter or its task's policy skipped it"
    } else {
        ""
    };
    format!("{place}; its call is no longer in memory{otherwise}")
}

/// A letter might be the end of the story.
fn about_letters(facts: &Facts, verdict: &Verdict) -> String {
    let matters = matches!(verdict, Verdict::LetterAway { .. } | Verdict::BelowCheckpoint | Verdict::NotRead);
    let away = facts.letters_away.as_ref().filter(|_| matters);
    away.map_or_else(String::new, |reason| format!("; the dead-letter queue could not be checked: {reason}"))
}

fn attempts(n: u32) -> String {
    if n == 1 { "1 attempt".to_owned() } else { format!("{n} attempts") }
}

/// Rounded up, so that nobody looks too early.
fn soon(wait: Option<Duration>, what: &str) -> String {
    let Some(wait) = wait else { return format!("{what} now") };
    let rounded = if wait < Duration::from_secs(1) { wait } else { Duration::from_secs(wait.as_secs() + 1) };
    format!("{what} in {}", duration::format(Duration::from_millis(u64::try_from(rounded.as_millis()).unwrap_or(u64::MAX))))
}

/// Whether a sentence may quote keys and the private parts of errors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Shown,
    Hidden,
}

impl Content {
    fn error(self, error: &str) -> &str {
        if self == Self::Shown { error } else { redacted(error) }
    }
}

fn cause(facts: &Facts, wait: &Wait) -> String {
    let tries = attempts(wait.attempts.unwrap_or_default());
    let again = soon(wait.wait, "retrying");
    let endpoint = wait.endpoint.as_deref().unwrap_or_default();
    let topic = facts.standing.as_ref().and_then(|standing| standing.unserved.as_ref()).map_or(&[][..], |(_, topic)| topic);
    let scope = if wait.key.is_some() { "key" } else { "partition" };
    match (wait.reason, wait.behind) {
        (Reason::Disabled, _) => "waits: its queue is disabled".to_owned(),
        (Reason::Paused, _) => "waits: the subscription is paused".to_owned(),
        (Reason::Held, _) => "waits: the broker was started with --hold-delivery".to_owned(),
        (Reason::Broken, _) => "waits: the subscription's metadata cannot be read".to_owned(),
        (Reason::Changing, _) => "waits: new options apply after the calls in flight".to_owned(),
        (Reason::DeadLetterQueue, None) => "waits to be dead-lettered".to_owned(),
        (Reason::DeadLetterQueue, Some(id)) => format!("waits behind {id}, which is being dead-lettered"),
        (Reason::Blocked, None) => format!("blocks its {scope} after {tries}; use resume to retry"),
        (Reason::Blocked, Some(id)) => {
            format!("waits behind {id}, which blocks the {scope} after {tries}; use resume to retry")
        }
        (Reason::NoEndpoint, _) => "waits: the subscription has no endpoint for this partition".to_owned(),
        (Reason::Topic(why), None) => format!("waits: {}", why.describe(topic)),
        (Reason::Topic(why), Some(id)) => format!("waits behind {id}: {}", why.describe(topic)),
        (Reason::EndpointAway, _) => format!("waits: {endpoint} does not answer"),
        (Reason::Failing, None) => format!("waits: the subscriber fails on every message; {tries} so far, {again}"),
        (Reason::Failing, Some(id)) => {
            format!("waits behind {id}: the subscriber fails on every message; {tries} of that one so far, {again}")
        }
        (Reason::Retrying, None) if wait.is_kept_apart => {
            format!("may be what crashes its consumer, and takes turns with other such messages: {tries} so far, {again}")
        }
        (Reason::Retrying, None) => format!("its batch has failed: {tries} so far, {again}"),
        (Reason::Retrying, Some(id)) => format!("waits behind {id}, whose batch has failed: {tries} so far, {again}"),
        (Reason::Busy, _) => format!("waits: the subscriber is busy (-2), {}", soon(wait.wait, "retrying")),
        (Reason::Postponed, None) => format!("waits: the subscriber has deferred it, {again}"),
        (Reason::Postponed, Some(id)) => format!("waits behind {id}, which the subscriber has deferred, {again}"),
        (Reason::Rate, _) => format!("waits: the rate limit allows the next call {}", soon(wait.wait, "out")),
        (Reason::Linger, _) => "waits for more messages to fill the batch (linger)".to_owned(),
        (Reason::Call, _) if wait.since.is_none() => "waits for a call by the partition's former owner to end".to_owned(),
        (Reason::Call, _) => {
            let since = wait.since.map(|since| format!(" since {since}")).unwrap_or_default();
            format!("waits behind a call to {endpoint}{since}")
        }
        (Reason::Span, _) => "waits: too many earlier messages are unfinished (max-span)".to_owned(),
        (Reason::Window, _) => "waits: the subscription's in-flight window is full".to_owned(),
        (Reason::Messages, _) => "waits for its turn".to_owned(),
        (Reason::Next, _) => "comes next".to_owned(),
    }
}

/// What keeps a job from starting although it is due.
fn shortage(facts: &Facts, wait: &Wait) -> &'static str {
    match Delay::of(facts, wait) {
        Delay::KeyBusy => "; its key is running as many jobs as it may",
        Delay::EndpointBusy => "; the endpoint has asked to be called later",
        Delay::SlotsFull => "; every slot for its task is running a job",
        Delay::Obstacle(_) | Delay::EarlierJob | Delay::Deferred | Delay::Backoff | Delay::Backlog => "",
    }
}

fn waiting(facts: &Facts, wait: &Wait, content: Content) -> String {
    let mut text = cause(facts, wait);
    match wait.key.as_deref() {
        None => {}
        Some([]) => text.push_str(" (messages without a key are blocked)"),
        Some(_) if content == Content::Hidden => text.push_str(" (its key is blocked)"),
        Some(key) => text.push_str(&format!(" (key {:?} is blocked)", String::from_utf8_lossy(key))),
    }
    if let Some(error) = error_of(facts, wait) {
        text.push_str(": ");
        text.push_str(content.error(&error));
    }
    text.push_str(shortage(facts, wait));
    match facts.ahead {
        0 => {}
        1 => text.push_str("; 1 message is ahead of it"),
        n => text.push_str(&format!("; {n} messages are ahead of it")),
    }
    text
}
