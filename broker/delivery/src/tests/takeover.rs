//! What a new owner makes of the jobs and results that workers bring.

use std::sync::Arc;

use super::owners::{Owners, reported_by, result};
use super::random::seeds;
use super::*;
use crate::takeover::planted::{FAULT, Fault};

const CONSUMED: End = End::Reply(Reply::All);

fn models() -> impl Iterator<Item = Owners> {
    seeds(30).map(Owners::new)
}

/// Some of the crashes come during the grace period of the one before.
fn crash_repeatedly(owners: &mut Owners) {
    for _ in 0..8 {
        owners.run(fastrand::u32(1..200));
        owners.crash();
    }
}

#[test]
fn a_change_of_owner_repeats_nothing() {
    for mut owners in models() {
        crash_repeatedly(&mut owners);
        assert_eq!(owners.drain(), 0, "finished jobs ran again");
    }
}

#[test]
fn missing_results_cause_repeats_but_leave_no_key_stale() {
    let mut repeats = 0;
    for mut owners in models() {
        owners.first_released = fastrand::usize(..4);
        while owners.fixture.checkpoint() < id(300) {
            crash_repeatedly(&mut owners);
        }
        repeats += owners.drain();
    }
    assert!(repeats > 0);
}

#[test]
fn a_seek_replays_everything_whatever_the_workers_remember() {
    for mut owners in models() {
        owners.run(fastrand::u32(50..300));
        owners.seek();
        owners.run(fastrand::u32(..3));
        crash_repeatedly(&mut owners);
        owners.drain();
    }
}

#[test]
fn workers_make_up_for_lost_commits_of_the_progress() {
    for mut owners in models() {
        owners.run(fastrand::u32(10..300));
        let copy = owners.fixture.disk.clone();
        owners.run(fastrand::u32(..100));
        owners.fixture.disk = copy;
        owners.change_owner();
        assert_eq!(owners.drain(), 0);
    }
}

#[test]
fn any_read_of_a_takeover_may_fail() {
    let mut failures = 0;
    for seed in 0..6 {
        for failing in 0.. {
            let mut owners = Owners::new(seed);
            owners.fixture.delivery.check_every = SPARSE_CHECKS;
            owners.run(35);
            owners.crash();
            owners.fixture.disk.reads_until_failure = Some(failing);
            assert_eq!(owners.drain(), 0, "seed {seed}: finished jobs ran again after read {failing} failed");
            if owners.fixture.disk.reads_until_failure.is_some() {
                break;
            }
            failures += 1;
        }
    }
    assert!(failures > 20, "{failures}");
}

#[test]
#[should_panic(expected = "overlaps another run")]
fn a_skipped_grace_period_is_found() {
    FAULT.set(Some(Fault::SkipsGrace));
    missing_results_cause_repeats_but_leave_no_key_stale();
}

#[test]
#[should_panic(expected = "finished jobs ran again after read")]
fn a_store_error_that_is_taken_as_final_is_found() {
    FAULT.set(Some(Fault::TakesErrorAsFinal));
    any_read_of_a_takeover_may_fail();
}

#[test]
#[should_panic(expected = "a job was skipped")]
fn a_stale_result_that_skips_a_job_is_found() {
    FAULT.set(Some(Fault::AcceptsStaleResults));
    a_seek_replays_everything_whatever_the_workers_remember();
}

/// The new owner of nine messages with three keys, and the epoch of the former one.
fn after_crash() -> (Fixture, Epoch) {
    let mut fixture = Fixture::new(Ordering::Key, 9, 3);
    fixture.hold(HoldEvent::HasWorkers(true));
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    let epoch = fixture.epoch();
    fixture.crash();
    (fixture, epoch)
}

fn apply(fixture: &mut Fixture, results: impl Into<Vec<Arc<Finished>>>) {
    fixture.claim(TakeoverClaim::Finished { results: results.into().leak(), running: &[] }).unwrap();
}

#[test]
fn a_result_does_not_count_for_an_id_that_the_log_has_used_again() {
    let (mut fixture, epoch) = after_crash();
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    fixture.stored = 1..=12;
    fixture.crash();
    apply(&mut fixture, (1..=12).map(|n| result(epoch, id(n), CONSUMED, 0)).collect::<Vec<_>>());
    assert_eq!(fixture.checkpoint(), id(9));
}

#[test]
fn results_count_while_a_redrive_waits_for_their_key() {
    let (mut fixture, epoch) = after_crash();
    apply(&mut fixture, [result(epoch, id(1), CONSUMED, 0)]);
    let slice = fixture.chunk(id(1), 1).slices.remove(0);
    fixture.delivery.handle(Event::Offered { slice, are_letters: true, refusal: None }, fixture.now);
    apply(&mut fixture, (2..=9).map(|n| result(epoch, id(n), CONSUMED, 0)).collect::<Vec<_>>());
    assert_eq!(fixture.checkpoint(), id(9));
}

#[test]
fn commands_that_repeat_messages_void_the_results() {
    let rescan = Event::Rescan { filter: 0, may_exclude: false };
    let replay = Event::Replay(Checkpoint::at(id(0)));
    for event in [rescan, replay] {
        let (mut fixture, epoch) = after_crash();
        fixture.delivery.handle(event.clone(), fixture.now);
        apply(&mut fixture, [result(epoch, id(1), CONSUMED, 0)]);
        assert_eq!(fixture.checkpoint(), id(0), "{event:?}");
    }
}

#[test]
fn a_retry_or_a_backup_voids_failures_and_keeps_successes() {
    for event in [Event::Resume(1), Event::ResumeMessage(id(1)), Event::Hold(HoldEvent::Copied)] {
        let (mut fixture, epoch) = after_crash();
        fixture.delivery.handle(event.clone(), fixture.now);
        fixture.disk.store_node(&mut fixture.delivery, fixture.now);
        fixture.crash();
        apply(&mut fixture, [result(epoch, id(1), CONSUMED, 0), result(epoch, id(2), End::Reply(Reply::Rejected), 1)]);
        assert_eq!((fixture.checkpoint(), fixture.delivery.needs(Need::Letters)), (id(1), false), "{event:?}");
    }
}

#[test]
fn the_result_of_a_listed_job_outlasts_a_backup_but_not_a_replay() {
    for (event, checkpoint) in [(Event::Hold(HoldEvent::Copied), 1), (Event::Replay(Checkpoint::at(id(0))), 0)] {
        let (mut fixture, epoch) = after_crash();
        let call = fixture.adopt(&[1]).unwrap();
        fixture.hold(HoldEvent::Running { call, worker: Some(7), message: Some(id(1)) });
        fixture.delivery.handle(event.clone(), fixture.now);
        fixture.disk.store_node(&mut fixture.delivery, fixture.now);
        fixture.crash();
        apply(&mut fixture, [reported_by(7, result(epoch, id(1), CONSUMED, 0))]);
        assert_eq!(fixture.checkpoint(), id(checkpoint), "{event:?}");
    }
}

/// Ends the grace period without results.
fn collect(fixture: &mut Fixture) {
    fixture.hold(HoldEvent::HasWorkers(true));
    fixture.hold(HoldEvent::Reported(fixture.now));
    fixture.now += 2 * JOB_GRACE;
    assert!(matches!(fixture.delivery.poll(Demand::Recovery, fixture.now), Some(Action::Recover(Recovery::Collect(_)))));
    fixture.hold(HoldEvent::Collected { is_leaving: false });
}

/// Ends the grace period, and stores the next epoch.
fn end_hold(fixture: &mut Fixture) {
    collect(fixture);
    assert_eq!(fixture.next_call(), None);
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    fixture.hold(HoldEvent::Stored(fixture.epoch()));
}

fn name(fixture: &mut Fixture, number: i64, epoch: Epoch, has_ended: bool) -> Request {
    let claim = TakeoverClaim::Running { ids: vec![id(number)].leak(), attempt: 1, epoch: Some(epoch), has_ended };
    fixture.claim(claim).unwrap().unwrap()
}

fn list(fixture: &mut Fixture, call: CallId, number: i64) {
    fixture.hold(HoldEvent::Running { call, worker: Some(7), message: Some(id(number)) });
}

fn store_and_crash(fixture: &mut Fixture) {
    fixture.disk.flush(&mut fixture.delivery, fixture.now);
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    fixture.crash();
}

/// The second owner of two jobs with one key, and the first owner's epoch. A worker has run both jobs, and has missed the grace period.
/// The first job has run again, and the second has its call if `is_pushed`.
fn after_repeat(is_pushed: bool) -> (Fixture, Epoch) {
    let mut fixture = Fixture::new(Ordering::Key, 2, 1);
    fixture.hold(HoldEvent::HasWorkers(true));
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    let first = fixture.epoch();
    fixture.crash();
    end_hold(&mut fixture);
    let (call, _) = fixture.next_call().unwrap();
    fixture.complete(call, Reply::First(1));
    assert_eq!(fixture.checkpoint(), id(1));
    if is_pushed {
        let (call, _) = fixture.next_call().unwrap();
        list(&mut fixture, call, 2);
    }
    (fixture, first)
}

#[test]
fn the_result_of_a_listed_job_outlasts_several_owners() {
    let (mut fixture, epoch) = after_crash();
    for is_absent in [false, true, false] {
        let call = if is_absent { fixture.adopt(&[1]).unwrap() } else { name(&mut fixture, 1, epoch, false).call };
        list(&mut fixture, call, 1);
        end_hold(&mut fixture);
        store_and_crash(&mut fixture);
    }
    assert!(!fixture.delivery.hold().is_outdated(id(1), Some(epoch)));
    apply(&mut fixture, [reported_by(7, result(epoch, id(1), CONSUMED, 0))]);
    assert_eq!(fixture.checkpoint(), id(1));
}

#[test]
fn a_result_of_an_earlier_epoch_counts_only_for_the_worker_that_has_the_job() {
    for (reporter, checkpoint) in [(7, 1), (8, 0)] {
        let (mut fixture, epoch) = after_crash();
        let call = name(&mut fixture, 1, epoch, false).call;
        list(&mut fixture, call, 1);
        end_hold(&mut fixture);
        assert_ne!(fixture.epoch(), epoch);
        store_and_crash(&mut fixture);
        apply(&mut fixture, [reported_by(reporter, result(epoch, id(1), CONSUMED, 0))]);
        assert_eq!(fixture.checkpoint(), id(checkpoint), "reported by {reporter}");
    }
}

#[test]
fn the_result_of_a_former_run_does_not_finish_a_listed_repeat() {
    let (mut fixture, first) = after_repeat(true);
    let second = fixture.epoch();
    store_and_crash(&mut fixture);
    apply(&mut fixture, [reported_by(7, result(first, id(2), CONSUMED, 0))]);
    assert_eq!(fixture.checkpoint(), id(1));

    let call = fixture.adopt(&[2]).unwrap();
    list(&mut fixture, call, 2);
    end_hold(&mut fixture);
    store_and_crash(&mut fixture);
    apply(&mut fixture, [reported_by(7, result(first, id(2), CONSUMED, 0))]);
    assert_eq!(fixture.checkpoint(), id(1));
    apply(&mut fixture, [reported_by(7, result(second, id(2), CONSUMED, 0))]);
    assert_eq!(fixture.checkpoint(), id(2));
}

#[test]
fn a_named_run_from_before_the_repeat_of_its_key_has_to_run_again() {
    for (is_pushed, has_ended) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut fixture, first) = after_repeat(is_pushed);
        store_and_crash(&mut fixture);
        assert!(name(&mut fixture, 2, first, has_ended).is_ahead, "pushed: {is_pushed}, ended: {has_ended}");

        let (mut fixture, _) = after_repeat(is_pushed);
        let second = fixture.epoch();
        store_and_crash(&mut fixture);
        assert!(!name(&mut fixture, 2, second, has_ended).is_ahead, "pushed: {is_pushed}, ended: {has_ended}");
    }
}

#[test]
fn a_late_worker_keeps_the_job_that_follows_its_listed_one() {
    let (mut fixture, epoch) = after_crash();
    let stand_in = fixture.adopt(&[1]).unwrap();
    list(&mut fixture, stand_in, 1);
    end_hold(&mut fixture);
    fixture.hold(HoldEvent::Released(stand_in));
    fixture.complete(stand_in, Reply::Inconclusive);
    apply(&mut fixture, [reported_by(7, result(epoch, id(1), CONSUMED, 0))]);
    assert!(!name(&mut fixture, 4, epoch, false).is_ahead);
}

#[test]
fn a_run_that_is_too_late_stays_so_for_the_next_owner() {
    let (mut fixture, first) = after_repeat(false);
    for _ in 0..2 {
        store_and_crash(&mut fixture);
        let request = name(&mut fixture, 2, first, false);
        assert!(request.is_ahead);
        list(&mut fixture, request.call, 2);
    }
}

#[test]
fn the_first_repeat_changes_the_checkpoint_even_if_its_epoch_is_stored() {
    let (mut fixture, _) = after_crash();
    collect(&mut fixture);
    let revision = fixture.delivery.hold().revision();
    assert_eq!(fixture.next_call(), None);
    assert_eq!(fixture.delivery.progress().repeated_to, Some(id(9)));
    assert!(fixture.delivery.hold().revision() > revision);
}

#[test]
fn skipped_jobs_do_not_keep_the_later_results_of_their_keys_from_counting() {
    for memory in [40 * LANE_BYTES, usize::MAX] {
        let mut fixture = Fixture::new(Ordering::Key, 1209, 3);
        fixture.delivery.memory = memory;
        fixture.delivery.check_every = SPARSE_CHECKS;
        fixture.hold(HoldEvent::HasWorkers(true));
        fixture.delivery.handle(Event::SkipSelected(crate::Selection::new(Some(b"t"), None, id(1200))), fixture.now);
        fixture.disk.store_node(&mut fixture.delivery, fixture.now);
        let epoch = fixture.epoch();
        fixture.crash();
        fixture.delivery.tick(fixture.now);
        fixture.hold(HoldEvent::Reported(fixture.now));
        fixture.now += 2 * JOB_GRACE;
        assert!(matches!(fixture.delivery.poll(Demand::Recovery, fixture.now), Some(Action::Recover(Recovery::Collect(_)))));
        // The result of 1202 is missing, so that of 1205 must not count.
        apply(&mut fixture, [1201, 1204, 1205].map(|n| result(epoch, id(n), CONSUMED, 0)));
        fixture.hold(HoldEvent::ResultsApplied);
        assert_eq!([1207, 1202, 1203].map(|n| fixture.adopt(&[n]).is_ok()), [true; 3], "{memory}");
        assert_eq!(fixture.delivery.report().unfinished, 1207);
    }
}

#[test]
fn claims_reach_past_more_keys_than_fit_in_memory() {
    let mut fixture = Fixture::new(Ordering::Key, 300, 300);
    fixture.delivery.memory = 40 * LANE_BYTES;
    fixture.hold(HoldEvent::HasWorkers(true));
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    let epoch = fixture.epoch();
    fixture.crash();
    fixture.hold(HoldEvent::Reachable);
    fixture.now += 2 * JOB_GRACE;
    assert!(matches!(fixture.delivery.poll(Demand::Recovery, fixture.now), Some(Action::Recover(Recovery::Collect(_)))));
    apply(&mut fixture, [result(epoch, id(150), CONSUMED, 0)]);
    fixture.hold(HoldEvent::ResultsApplied);
    assert!(fixture.adopt(&[300]).is_ok());
    assert_eq!(fixture.delivery.report().unfinished, 299);
}

#[test]
fn a_final_failure_that_the_checkpoint_has_counted_still_ends_its_job() {
    for is_rejected in [true, false] {
        let (mut fixture, epoch) = after_crash();
        let (end, attempts) =
            if is_rejected { (End::Reply(Reply::Rejected), 1) } else { (End::Failed(None), fixture.options.max_attempts) };
        let mut results: Vec<_> = (1..=attempts).map(|attempt| result(epoch, id(1), end.clone(), attempt)).collect();
        results.extend((2..=9).map(|n| result(epoch, id(n), CONSUMED, 0)));
        apply(&mut fixture, results.clone());
        fixture.disk.store_node(&mut fixture.delivery, fixture.now);
        fixture.crash();
        apply(&mut fixture, results);
        assert_eq!(fixture.delivery.report().unfinished, 1, "{end:?}");
        let Some(Action::StoreLetters(letters)) = fixture.delivery.poll(Demand::Letters(9), fixture.now) else { panic!() };
        assert_eq!((letters[0].id, letters[0].attempts), (id(1), attempts));
    }
}

#[test]
fn a_failure_counts_once_and_only_as_the_next_attempt() {
    let (mut fixture, epoch) = after_crash();
    apply(&mut fixture, [2, 1, 1, 4].map(|attempt| result(epoch, id(1), End::Failed(None), attempt)));
    assert_eq!(fixture.delivery.report().checkpoint.attempts, 2);
}

#[test]
fn a_last_failure_makes_a_dead_letter_unless_it_may_be_an_outage() {
    // The success of a later job says nothing about this job's task.
    let cases =
        [(Some(1), false, false, true), (None, true, false, false), (None, false, false, false), (None, false, true, true)];
    for (attempts, has_success, has_letter, is_dead) in cases {
        let (mut fixture, epoch) = after_crash();
        fixture.options.max_span = crate::tasks::UNLIMITED_SPAN;
        fixture.disk.letter = has_letter.then(|| id(1));
        fixture.options.max_attempts = 1;
        fixture.crash();
        let tasks = TaskList::from([(TopicId::of(b"t"), TaskPolicy { attempts, ..TaskPolicy::default() })]);
        let mut results = vec![result(epoch, id(1), End::Failed(Some(Arc::new(tasks))), 1)];
        results.extend(has_success.then(|| result(epoch, id(2), CONSUMED, 0)));
        apply(&mut fixture, results);
        assert_eq!(fixture.delivery.needs(Need::Letters), is_dead, "{attempts:?} {has_success} {has_letter}");
    }
}

#[test]
fn the_grace_period_lasts_while_workers_keep_returning() {
    let (mut fixture, _) = after_crash();
    let began = fixture.now;
    while !matches!(fixture.delivery.poll(Demand::Recovery, fixture.now), Some(Action::Recover(Recovery::Collect(_)))) {
        fixture.hold(HoldEvent::Reported(fixture.now));
        fixture.now += Duration::from_millis(500);
    }
    assert_eq!(fixture.now - began, Duration::from_secs(15));
}

#[test]
fn a_batch_or_too_many_jobs_are_listed_as_held() {
    let mut fixture = Fixture::new(Ordering::None, 1100, 1);
    fixture.delivery.check_every = SPARSE_CHECKS;
    let run = |fixture: &mut Fixture, n, worker, is_batch: bool| {
        let call = fixture.adopt(&[n]).unwrap();
        fixture.hold(HoldEvent::Running { call, worker: Some(worker), message: (!is_batch).then_some(id(n)) });
        call
    };
    let released = run(&mut fixture, 1, 7, false);
    run(&mut fixture, 2, 8, false);
    run(&mut fixture, 3, 8, true);
    fixture.hold(HoldEvent::Released(released));
    fixture.complete(released, Reply::Inconclusive);
    fixture.disk.store_node(&mut fixture.delivery, fixture.now);
    fixture.crash();
    assert_eq!(fixture.delivery.progress().jobs, [(7, vec![id(1)]), (8, Vec::new())].into());
    assert_eq!(fixture.delivery.progress().held, [(8, vec![id(2), id(3)])].into());
    for n in 4..1100 {
        run(&mut fixture, n, 9, false);
    }
    assert_eq!(fixture.delivery.progress().jobs, [7, 8, 9].map(|worker| (worker, Vec::new())).into());
    assert_eq!(fixture.delivery.progress().held.values().map(Vec::len).collect::<Vec<_>>(), [1, 2, 1096]);
}

#[test]
fn messages_may_have_run_if_the_record_is_missing_after_a_graceful_stop() {
    let mut fixture = Fixture::new(Ordering::Key, 9, 3);
    let call = fixture.adopt(&[2]).unwrap();
    fixture.complete(call, Reply::All);
    fixture.disk.last = Some(id(9));
    fixture.restart();
    assert_eq!(fixture.delivery.progress().started_to, None);
    fixture.disk.flush(&mut fixture.delivery, fixture.now);
    fixture.disk.rows.clear();
    fixture.restart();
    assert_eq!(fixture.delivery.progress().started_to, Some(id(9)));
}
