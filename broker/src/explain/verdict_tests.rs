//! The decision, without a broker.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::MissingReason;

use super::facts::{Facts, Held, Letter, Past};
use super::outcome::JobOutcome;
use super::verdict::{Reason, Verdict, Wait, explanation, has_surely_succeeded};
use super::words;
use crate::subscription::MessageState::{self, Blocked, DeadLettering, Ready};
use crate::subscription::{Call, CallResult, InFlightCall, LogEntry, Mover, Obstacle, Standing, StandingDoubt, What};
use crate::time::Moment;

fn id(ms: i64) -> MessageId {
    MessageId::new(ms, 0)
}

fn standing(checkpoint: i64) -> Standing {
    Standing {
        is_cancelled: false,
        awaits_redrive: false,
        is_finished: checkpoint >= 10,
        doubt: None,
        replayed: None,
        is_after_checkpoint: checkpoint < 10,
        place_in_lane: None,
        began: None,
        obstacle: None,
        span_is_full: false,
        calls_are_full: false,
        is_key_busy: false,
        pace: None,
        unserved: None,
        is_lingering: false,
        awaits_former_calls: false,
        calls: Vec::new(),
    }
}

/// Without attempts, the consumer was busy.
fn obstacle(at: i64, state: MessageState, attempts: u32) -> Option<Obstacle> {
    Some(Obstacle {
        id: id(at),
        state,
        attempts,
        uncounted: 0,
        is_deferred: attempts == 0,
        is_postponed: false,
        is_kept_apart: false,
        wait: Some(Duration::from_secs(9)),
        key: None,
        cause: None,
    })
}

/// Of message 10, stored and wanted, of a subscription that is well and stands there.
fn facts(checkpoint: i64) -> Facts {
    Facts { wanted: Some(true), endpoint: Some("a:1".into()), standing: Some(standing(checkpoint)), ..Facts::unread(id(10)) }
}

fn with(facts: Facts, change: impl FnOnce(&mut Facts, &mut Standing)) -> Facts {
    let mut facts = facts;
    let mut standing = facts.standing.take().unwrap();
    change(&mut facts, &mut standing);
    Facts { standing: Some(standing), ..facts }
}

fn call(first: i64, last: i64, consumed_to: Option<i64>, result: CallResult) -> Call {
    Call {
        ids: Default::default(),
        is_reported: false,
        first: id(first),
        last: id(last),
        gaps: Vec::new(),
        consumed_to: consumed_to.map(id),
        succeeded_to: None,
        endpoint: "a:1".into(),
        attempt: 3,
        result,
        is_redelivery: false,
        details: None,
        trace: None,
    }
}

fn past(what: What) -> Past {
    Past { event: LogEntry { at: Moment(1_700_000_000_000), order: 0, what }, carried: true }
}

fn consumed(first: i64, last: i64, to: i64) -> Past {
    past(What::Call(call(first, last, Some(to), CallResult::Consumed)))
}

fn moved(by: Mover, from: i64, to: i64) -> Past {
    past(What::Moved { by, from: id(from), to: id(to) })
}

fn on_its_way(first: i64, last: i64) -> InFlightCall {
    let (began, attempts) = (Moment(1_700_000_000_000), 2);
    InFlightCall {
        first: id(first),
        last: id(last),
        gaps: Vec::new(),
        messages: 1,
        endpoint: "a:1".into(),
        began,
        attempts,
        is_redelivery: false,
    }
}

#[track_caller]
fn state(facts: &Facts) -> String {
    let verdict = explanation(facts);
    let told = words::standing(b"s", facts, &verdict);
    assert!(told.text.is_some_and(|text| text.len() > 5), "{verdict:?}");
    assert_eq!(told.reason.is_some(), matches!(verdict, Verdict::Waiting(_)));
    let state = told.state.unwrap();
    told.reason.map_or(state.clone(), |reason| format!("{state} {reason}"))
}

#[track_caller]
fn wait(facts: &Facts) -> Wait {
    match explanation(facts) {
        Verdict::Waiting(wait) => wait,
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_is_below_the_checkpoint_ended_as_was_noted() {
    let failed = past(What::Call(call(8, 12, None, CallResult::Failed("no".into()))));
    let unwanted = |past: Past| Past { carried: false, ..past };
    let redriven = past(What::Call(Call { is_redelivery: true, ..call(10, 10, Some(10), CallResult::Consumed) }));
    let buried = past(What::Buried { id: id(10), attempts: 1, error: "no".into() });
    let missed = past(What::Missed { from: id(5), to: id(15) });
    for (history, wanted) in [
        (vec![], "below_checkpoint"),
        (vec![failed.clone()], "below_checkpoint"),
        (vec![failed.clone(), consumed(8, 12, 12)], "delivered"),
        (vec![consumed(8, 12, 9)], "below_checkpoint"),
        (vec![unwanted(consumed(8, 12, 12))], "filtered"),
        (vec![failed.clone(), buried.clone()], "letter_gone"),
        (vec![failed, buried.clone(), redriven], "redriven"),
        (vec![consumed(8, 12, 12), moved(Mover::Seek, 12, 0), buried], "letter_gone"),
        (vec![moved(Mover::Seek, 4, 20)], "passed_over"),
        (vec![moved(Mover::Hand, 4, 20)], "passed_over"),
        (vec![moved(Mover::Seek, 20, 4)], "below_checkpoint"),
        (vec![moved(Mover::Commit, 4, 20)], "delivered"),
        (vec![consumed(8, 12, 12), moved(Mover::Seek, 20, 4), moved(Mover::Seek, 4, 20)], "delivered"),
        (vec![missed], "below_checkpoint"),
    ] {
        assert_eq!(state(&Facts { past: history.clone(), ..facts(20) }), wanted, "{history:?}");
    }
}

#[test]
fn what_was_before_the_start_was_not_delivered() {
    let began = |began| with(facts(20), |_, s| s.began = Some(id(began)));
    assert_eq!(state(&began(10)), "before_start");
    assert_eq!(state(&began(9)), "below_checkpoint");
    assert_eq!(state(&with(began(10), |f, _| f.wanted = Some(false))), "before_start");
}

#[test]
fn what_went_unread_is_told_as_that() {
    let gone = |checkpoint, why| Facts { gone: Some(why), wanted: None, ..facts(checkpoint) };
    assert_eq!(state(&gone(5, MissingReason::Expired)), "expired");
    assert_eq!(state(&gone(5, MissingReason::Damaged)), "damaged");
    assert_eq!(state(&gone(20, MissingReason::Expired)), "below_checkpoint", "it may have been delivered before");
    let missed = |f: &mut Facts| f.past = vec![past(What::Missed { from: id(5), to: id(15) })];
    assert_eq!(state(&with(gone(20, MissingReason::Dropped), |f, _| missed(f))), "dropped");
    let around = |f: &mut Facts| f.past = vec![past(What::Missed { from: id(9), to: id(11) }), consumed(8, 12, 12)];
    assert_eq!(state(&with(gone(20, MissingReason::Damaged), |f, _| around(f))), "damaged", "the call carried others");
    let delivered = |f: &mut Facts| f.past = vec![consumed(8, 12, 12), past(What::Missed { from: id(5), to: id(15) })];
    assert_eq!(state(&with(gone(20, MissingReason::Expired), |f, _| delivered(f))), "delivered", "above the checkpoint of then");
    let committed = |f: &mut Facts| f.past = vec![moved(Mover::Commit, 5, 15)];
    assert_eq!(state(&with(gone(20, MissingReason::Expired), |f, _| committed(f))), "below_checkpoint");
}

#[test]
fn what_is_not_wanted_waits_for_nothing() {
    let unwanted = |checkpoint| {
        with(facts(checkpoint), |f, s| {
            f.wanted = Some(false);
            f.held = Some(Held::Paused);
            s.calls = vec![on_its_way(8, 12)];
        })
    };
    assert_eq!(state(&unwanted(5)), "filtered");
    assert_eq!(state(&unwanted(20)), "filtered");
    assert_eq!(state(&Facts { standing: None, ..facts(0) }), "not_read");
    assert_eq!(state(&Facts { standing: None, held: Some(Held::Broken), ..facts(0) }), "waiting broken");
}

#[test]
fn a_letter_tells_more_than_the_checkpoint() {
    let letter = Some(Letter { id: id(99), attempts: 4, error: "no".to_owned(), retry: None });
    let dead = |checkpoint| Facts { letter: letter.clone(), ..facts(checkpoint) };
    assert_eq!(state(&dead(20)), "dead_lettered");
    assert_eq!(state(&Facts { standing: None, ..dead(20) }), "dead_lettered", "of one that was deleted");
    assert_eq!(state(&dead(5)), "waiting next", "it was moved back");
    let buried = Facts { past: vec![past(What::Buried { id: id(10), attempts: 1, error: "no".into() })], ..facts(20) };
    assert_eq!(state(&buried), "letter_gone");
    assert_eq!(state(&Facts { letters_away: Some("away".to_owned()), ..buried }), "dead_lettered", "nothing else is known");
    let pushed = with(dead(20), |_, s| s.calls = vec![InFlightCall { is_redelivery: true, ..on_its_way(10, 10) }]);
    assert_eq!(state(&pushed), "in_flight");
    let told = words::standing(b"s", &dead(20), &explanation(&dead(20)));
    assert_eq!((told.attempts, told.letter_i_d, told.last_error.as_deref()), (Some(4), Some(words::wire(id(99))), Some("no")));
}

#[test]
fn a_message_waits_for_the_nearest_obstacle() {
    let behind = |f: &mut Facts| (f.first, f.ahead) = (Some(id(6)), 4);
    for (facts, wanted, waits_behind) in [
        (facts(5), "waiting next", None),
        (with(facts(5), |f, _| behind(f)), "waiting messages", Some(6)),
        (with(facts(5), |f, _| f.held = Some(Held::Paused)), "waiting paused", None),
        (
            with(facts(5), |f, s| (f.held, s.obstacle) = (Some(Held::Disabled), obstacle(10, Blocked, 2))),
            "waiting disabled",
            None,
        ),
        (with(facts(5), |f, _| f.held = Some(Held::Changing)), "waiting changing", None),
        (with(facts(5), |_, s| s.obstacle = obstacle(10, Blocked, 2)), "waiting blocked", None),
        (with(facts(5), |_, s| s.obstacle = obstacle(6, Blocked, 2)), "waiting blocked", Some(6)),
        (with(facts(5), |_, s| s.obstacle = obstacle(10, DeadLettering, 2)), "waiting dead_letter_queue", None),
        (with(facts(5), |_, s| s.obstacle = obstacle(7, DeadLettering, 2)), "waiting dead_letter_queue", Some(7)),
        (with(facts(5), |f, s| (f.endpoint, s.obstacle) = (None, obstacle(10, Ready, 3))), "waiting no_endpoint", None),
        (with(facts(5), |f, s| (f.endpoint_is_away, s.obstacle) = (true, obstacle(10, Ready, 3))), "waiting endpoint_away", None),
        (with(facts(5), |f, _| f.is_failing = true), "waiting failing", None),
        (with(facts(5), |_, s| s.obstacle = obstacle(10, Ready, 2)), "waiting retrying", None),
        (with(facts(5), |_, s| s.obstacle = obstacle(6, Ready, 2)), "waiting retrying", Some(6)),
        (with(facts(5), |_, s| s.obstacle = obstacle(10, Ready, 0)), "waiting busy", None),
        (with(facts(5), |_, s| s.span_is_full = true), "waiting span", None),
        (with(facts(5), |_, s| s.pace = Some(Duration::from_secs(1))), "waiting rate_limit", None),
        (with(facts(5), |_, s| s.is_lingering = true), "waiting linger", None),
        (with(facts(5), |_, s| s.awaits_former_calls = true), "waiting call", None),
        (with(facts(5), |_, s| (s.calls, s.calls_are_full) = (vec![on_its_way(6, 8)], true)), "waiting call", Some(6)),
        (with(facts(5), |f, _| f.window_is_full = true), "waiting window", None),
    ] {
        assert_eq!(state(&facts), wanted, "{facts:?}");
        assert_eq!(wait(&facts).behind, waits_behind.map(id), "{facts:?}");
    }
}

#[test]
fn a_call_does_not_carry_the_messages_of_other_keys() {
    let in_call = |gaps| with(facts(5), |_, s| s.calls = vec![InFlightCall { gaps, ..on_its_way(8, 12) }]);
    assert_eq!(state(&in_call(vec![id(9)..=id(9)])), "in_flight");
    assert_eq!(state(&in_call(vec![id(9)..=id(10)])), "waiting next");
}

fn outcome(facts: &Facts) -> String {
    let told = words::standing(b"s", facts, &explanation(facts));
    [told.outcome, told.outcome_reason].into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[test]
fn only_a_certain_success_without_a_replay_spares_the_record() {
    let after = |ids: &[i64], consumed_to| {
        let ids = ids.iter().map(|&ms| id(ms)..=id(ms)).collect();
        let call = Call { ids, ..call(8, 12, consumed_to, CallResult::Consumed) };
        with(Facts { past: vec![past(What::Call(call))], ..facts(5) }, |_, s| s.doubt = Some(StandingDoubt::Record))
    };
    assert!(has_surely_succeeded(&after(&[8, 10, 12], Some(12))));
    for unsure in [after(&[], Some(12)), after(&[8, 12], Some(12)), after(&[8, 10, 12], Some(8))] {
        assert!(!has_surely_succeeded(&unsure));
    }
    assert!(!has_surely_succeeded(&with(after(&[8, 10, 12], Some(12)), |_, s| s.replayed = Some(Moment(i64::MIN)))));
}

#[test]
fn the_history_settles_a_doubt_unless_the_message_was_replayed() {
    let ran = Facts { past: vec![consumed(8, 12, 12)], ..facts(5) };
    assert_eq!(outcome(&ran), "queued backlog");
    let in_doubt = with(ran, |_, s| s.doubt = Some(StandingDoubt::Record));
    assert_eq!(outcome(&in_doubt), "succeeded");
    assert_eq!(outcome(&with(in_doubt, |_, s| s.replayed = Some(Moment(i64::MAX)))), "queued backlog");
    assert_eq!(outcome(&with(facts(5), |_, s| s.doubt = Some(StandingDoubt::Running))), "running recovering");
}

#[test]
fn a_call_that_ends_during_the_lookup_is_one_attempt() {
    let attempts = |began: Moment| {
        let facts = Facts { past: vec![consumed(10, 10, 10)], ..facts(5) };
        let facts = with(facts, |_, s| s.calls = vec![InFlightCall { began, ..on_its_way(10, 10) }]);
        JobOutcome::of(&facts, &explanation(&facts)).into_wire(String::new()).attempts
    };
    let ended = consumed(10, 10, 10).event.at;
    assert_eq!(attempts(Moment(ended.0 - 3)), Some(3));
    assert_eq!(attempts(Moment(ended.0 + 3)), Some(4));
}

#[test]
fn the_success_of_a_replay_counts_while_a_call_from_before_the_seek_goes_on() {
    let replayed = with(Facts { past: vec![consumed(8, 12, 12)], ..facts(20) }, |_, s| {
        s.calls = vec![on_its_way(10, 10)];
        s.replayed = Some(Moment(1));
    });
    assert_eq!(outcome(&replayed), "succeeded");
    assert_eq!(outcome(&with(replayed.clone(), |_, s| s.replayed = Some(Moment(i64::MAX)))), "running");
    assert_eq!(outcome(&with(replayed.clone(), |_, s| s.is_finished = false)), "running");
    assert_eq!(outcome(&with(replayed, |_, s| s.calls[0].is_redelivery = true)), "running");
}

#[test]
fn the_present_filter_is_no_evidence_for_a_message_that_may_be_finished() {
    let excluded = Facts { wanted: Some(false), was_excluded: true, ..facts(5) };
    assert_eq!(outcome(&excluded), "skipped filtered");
    let in_doubt = with(excluded, |_, s| s.doubt = Some(StandingDoubt::Record));
    assert_eq!(outcome(&in_doubt), "unknown no_history");
    assert_eq!(outcome(&Facts { knows_filters: true, ..in_doubt }), "skipped filtered");
}

#[test]
fn without_a_history_a_letter_does_not_tell_how_a_later_replay_has_ended() {
    let letter = Letter { id: id(30), attempts: 1, error: "no".to_owned(), retry: None };
    let dead = Facts { letter: Some(letter), lacks_history: true, ..facts(20) };
    let replayed = |at| with(dead.clone(), |_, s| s.replayed = Some(Moment(at)));
    let buried = past(What::Buried { id: id(10), attempts: 1, error: "no".into() });
    assert_eq!(outcome(&replayed(25)), "dead");
    assert_eq!(outcome(&replayed(35)), "unknown no_history");
    assert_eq!(outcome(&Facts { past: vec![buried], ..replayed(35) }), "dead");
    assert_eq!(outcome(&Facts { lacks_history: false, ..replayed(35) }), "dead");
}

#[test]
fn a_final_state_needs_evidence() {
    let skipped = past(What::Skipped { by: Mover::Seek, ids: [id(10)..=id(15)].into_iter().collect() });
    let excluded = Facts { wanted: Some(false), was_excluded: true, ..facts(20) };
    let gone = Facts { gone: Some(MissingReason::Expired), wanted: None, past: vec![consumed(8, 12, 12)], ..facts(20) };
    for (facts, wanted) in [
        (facts(20), "unknown no_history"),
        (Facts { history_away: Some("locked".to_owned()), ..facts(20) }, "unknown unavailable"),
        (Facts { standing: None, reads_partition: true, ..facts(20) }, "unknown unavailable"),
        (Facts { past: vec![moved(Mover::Seek, 4, 20)], ..facts(20) }, "unknown no_history"),
        (Facts { past: vec![skipped, moved(Mover::Seek, 4, 20)], ..facts(20) }, "skipped seek"),
        (excluded.clone(), "unknown no_history"),
        (Facts { knows_filters: true, ..excluded }, "skipped filtered"),
        (gone.clone(), "succeeded"),
        (Facts { may_be_unwanted: true, ..gone }, "unknown gone"),
    ] {
        assert_eq!(outcome(&facts), wanted, "{facts:?}");
    }
}

#[test]
fn only_its_own_failure_changes_the_state_of_a_waiting_job() {
    for (at, state, wanted) in [
        (10, Ready, "retrying backoff"),
        (6, Ready, "queued earlier_job"),
        (10, Blocked, "dead blocked"),
        (6, Blocked, "queued earlier_job"),
    ] {
        assert_eq!(outcome(&with(facts(5), |_, s| s.obstacle = obstacle(at, state, 2))), wanted);
    }
}

#[test]
fn a_due_job_waits_for_its_key_then_for_a_slot_and_then_for_its_turn() {
    let due = obstacle(10, Ready, 2).map(|obstacle| Obstacle { wait: None, ..obstacle });
    let letter = Letter { id: id(99), attempts: 1, error: String::new(), retry: Some((Moment(5), false)) };
    let jobs = [
        (facts(5), "queued"),
        (with(facts(5), |_, s| s.obstacle = due), "retrying"),
        (with(facts(10), |f, _| f.letter = Some(letter)), "queued"),
    ];
    for (job, state) in jobs {
        for (is_key_busy, slots_are_full, reason) in
            [(true, true, "key_busy"), (false, true, "slots_full"), (false, false, "backlog")]
        {
            let facts = with(Facts { slots_are_full, ..job.clone() }, |_, s| s.is_key_busy = is_key_busy);
            assert_eq!(outcome(&facts), format!("{state} {reason}"));
        }
        assert_eq!(outcome(&Facts { endpoint_is_busy: true, ..job }), format!("{state} busy"));
    }
}

/// Whatever the facts are.
#[test]
fn nothing_is_said_that_is_not_known() {
    let seed: u64 = 1;
    let mut random = fastrand::Rng::with_seed(seed);
    for _ in 0..20_000 {
        let facts = any(&mut random);
        let verdict = explanation(&facts);
        let told = words::standing(b"s", &facts, &verdict);
        let standing = facts.standing.as_ref();
        let was_buried = facts.past.iter().any(|past| matches!(past.event.what, What::Buried { .. }));
        let keeps_ending = was_buried && (facts.wanted == Some(false) || facts.gone.is_some());
        let is_done = standing.map_or(was_buried, |s| s.is_finished || keeps_ending);
        let what = format!("seed {seed}: {verdict:?} of {facts:?}");
        let waits = matches!(told.outcome.as_deref(), Some("queued" | "retrying"));
        assert!(!waits || told.outcome_reason.is_some(), "{what}");
        assert!(told.text.is_some_and(|text| !text.is_empty()), "{what}");
        match verdict {
            Verdict::Delivered { call, .. } | Verdict::Redriven { call, .. } => {
                let is_in_it = (call.first..=call.last).contains(&facts.id) && call.consumed_to >= Some(facts.id);
                assert!(is_done && is_in_it && call.result == CallResult::Consumed, "{what}");
            }
            Verdict::InFlight(call) => {
                assert!((call.first..=call.last).contains(&facts.id) && facts.wanted != Some(false), "{what}");
            }
            Verdict::Waiting(wait) => {
                assert!(facts.letter.is_none() || standing.is_some(), "{what}");
                assert!(standing.is_none() || !is_done, "{what}");
                assert!(standing.is_none() || (facts.wanted != Some(false) && facts.gone.is_none()), "{what}");
                assert!(wait.behind.is_none_or(|behind| behind < facts.id || wait.reason == Reason::Call), "{what}");
                let is_held = facts.held == Some(Held::Paused) && standing.is_some();
                assert_eq!(wait.reason == Reason::Paused, is_held, "{what}");
            }
            Verdict::BelowCheckpoint
            | Verdict::Committed { .. }
            | Verdict::PassedOver { .. }
            | Verdict::LetterAway { .. }
            | Verdict::LetterRemoved(_)
            | Verdict::LetterGone { .. } => {
                assert!(is_done && facts.letter.is_none(), "{what}");
            }
            Verdict::BeforeStart => {
                let began = facts.standing.as_ref().and_then(|s| s.began);
                assert!(is_done && began.is_some_and(|began| facts.id <= began), "{what}");
            }
            Verdict::Gone(why) => assert_eq!(facts.gone, Some(why), "{what}"),
            Verdict::DeadLettered(letter) => assert!(letter.retry.is_none() && facts.letter == Some(letter), "{what}"),
            Verdict::Retried(letter) => assert!(letter.retry.is_some() && facts.letter == Some(letter), "{what}"),
            Verdict::Cancelled { .. } => panic!("no fact says that it was cancelled: {what}"),
            Verdict::Filtered { then } => assert!(then || facts.wanted == Some(false), "{what}"),
            Verdict::NotRead => assert!(standing.is_none() && !was_buried, "{what}"),
        }
    }
}

/// Facts at random, as far as they can be together.
fn any(random: &mut fastrand::Rng) -> Facts {
    let gone = [None, None, Some(MissingReason::Expired), Some(MissingReason::Damaged)][random.usize(0..4)];
    let wanted = if gone.is_some() { None } else { Some(random.u8(0..4) > 0) };
    let checkpoint = random.i64(0..20);
    let state = [Ready, Blocked, DeadLettering][random.usize(0..3)];
    let calls = if random.u8(0..3) == 0 { vec![on_its_way(checkpoint + 1, checkpoint + random.i64(1..9))] } else { Vec::new() };
    let maybe = |random: &mut fastrand::Rng, one_in: u8| random.u8(0..one_in) == 0;
    let standing = Standing {
        began: maybe(random, 3).then(|| id(random.i64(1..20).min(checkpoint))),
        obstacle: obstacle(random.i64(1..11), state, random.u32(0..3)).filter(|_| maybe(random, 2)),
        span_is_full: maybe(random, 5),
        calls_are_full: !calls.is_empty(),
        pace: maybe(random, 8).then(|| Duration::from_millis(5)),
        unserved: None,
        is_lingering: maybe(random, 8),
        calls,
        ..standing(checkpoint)
    };
    let helds = [Held::Disabled, Held::Paused, Held::Broken, Held::Changing];
    Facts {
        gone,
        wanted,
        held: maybe(random, 5).then(|| helds[random.usize(0..helds.len())]),
        endpoint: (!maybe(random, 6)).then(|| Arc::from("a:1")),
        endpoint_is_away: maybe(random, 6),
        is_failing: maybe(random, 8),
        window_is_full: maybe(random, 8),
        standing: (!maybe(random, 10)).then_some(standing),
        past: (0..random.usize(0..5)).map(|_| any_past(random)).collect(),
        letter: maybe(random, 8).then(|| Letter {
            id: id(99),
            attempts: 1,
            error: String::new(),
            retry: random.bool().then_some((Moment(5), true)),
        }),
        first: maybe(random, 2).then(|| id(random.i64(1..11))),
        ahead: random.u64(0..3),
        last_error: maybe(random, 2).then(|| "no".to_owned()),
        ..Facts::unread(id(10))
    }
}

fn any_past(random: &mut fastrand::Rng) -> Past {
    let (first, last) = (random.i64(1..11), random.i64(10..20));
    let what = match random.u8(0..7) {
        0 => What::Call(call(first, last, None, CallResult::Failed("no".into()))),
        1 => What::Call(call(first, last, Some(random.i64(first..=last)), CallResult::Consumed)),
        2 => What::Call(Call { is_redelivery: true, ..call(10, 10, Some(10), CallResult::Consumed) }),
        3 => What::Moved { by: Mover::Seek, from: id(first - 1), to: id(last) },
        4 => What::Moved { by: Mover::Commit, from: id(first - 1), to: id(last) },
        5 => What::Buried { id: id(10), attempts: 1, error: "no".into() },
        _ => What::Missed { from: id(first), to: id(last) },
    };
    Past { carried: random.u8(0..4) > 0, ..past(what) }
}

#[test]
fn a_recorded_delivery_counts_in_a_partition_that_is_no_longer_read() {
    let mut call = call(10, 10, Some(10), CallResult::Consumed);
    call.ids.push(id(10)..=id(10));
    assert_eq!(state(&Facts { standing: None, past: vec![past(What::Call(call))], ..facts(0) }), "delivered");
}
