//! Compares a finished run with the ideal scheduler. The manual states this bound, so change both together.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::ideal::{self, KeyOrder};
use super::idle::longest_idle_period;
use super::turns::{Wait, waits};
use super::workload::{Consumers, Job, Key, REACTION, TURN, Workload};

/// The broker may be this many times worse than the ideal. A key can be first in one round and last in the next.
const FACTOR: u32 = 2;
/// No job is interrupted, so a task's wait may also include this many of the longest: one until a slot is free, and one for a lost tie.
const LONGEST_JOBS: u32 = 2;
/// The mean round trip of the simulated network. A job occupies its slot for this much more than its length.
const ROUND_TRIP: Duration = Duration::from_millis(5);
/// The ideal shares are computed this often in the time of a job, so that a brief claim does not pass for a lasting one.
const SAMPLES: u32 = 3;

type StartsByTask = BTreeMap<usize, Vec<Duration>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Party {
    Task(usize),
    Key(Key),
}

#[derive(Debug, PartialEq)]
pub(super) enum Violation {
    /// After it had started this many jobs, the task waited until `actual` for the next. That may be the end of the run.
    LateTask {
        task: usize,
        started: usize,
        allowed: Duration,
        actual: Duration,
    },
    LateKey {
        key: Key,
        wait: Wait,
        ideal_turns: usize,
        actual_turns: usize,
    },
    SmallShare {
        party: Party,
        period: Range<Duration>,
        ideal: u32,
        actual: f64,
    },
    IdleSlot(Range<Duration>),
}

/// One violation of each kind that the run has.
pub(super) fn violations(run: &Workload) -> Vec<Violation> {
    let idle = longest_idle_period(run);
    let idle_slot = (idle.end - idle.start > REACTION).then_some(Violation::IdleSlot(idle));
    [late_task(run), late_key(run), small_share(run), idle_slot].into_iter().flatten().collect()
}

/// How many slots these jobs hold on average between two times.
pub(super) fn slots_held<'a>(jobs: impl Iterator<Item = &'a Job>, from: Duration, to: Duration) -> f64 {
    let overlap = |job: &Job| job.start.map(|start| (start + job.length + ROUND_TRIP).min(to).saturating_sub(start.max(from)));
    jobs.filter_map(overlap).sum::<Duration>().div_duration_f64(to - from)
}

const fn parties(run: &Workload, job: &Job) -> [Party; 2] {
    [Party::Task(run.task_of(job)), Party::Key(job.key)]
}

fn longest_job(run: &Workload) -> Duration {
    run.jobs.iter().map(|job| job.length).fold(TURN, Duration::max)
}

/// Compares each task's first start with its first under the ideal scheduler, its second with the second, and so on.
fn late_task(run: &Workload) -> Option<Violation> {
    // A webhook has no tasks. The number of its starts would only show whether quick or slow topics went first.
    if matches!(run.consumers, Consumers::Webhook { .. }) {
        return None;
    }
    let run = as_offered_to_tasks(run);
    // The slowest pace is not the worst for every task, because the pace decides which backlogs meet.
    let paces: [fn(&Job) -> Duration; 2] = [|job| job.length, |job| job.length.max(TURN) * FACTOR];
    let ideals = |last_in_ties| paces.map(|length| starts_by_task(&run, ideal::starts(&run, length, last_in_ties)));
    let allowance = longest_job(&run) * LONGEST_JOBS + REACTION;
    let in_order_of_numbers = ideals(None);
    starts_by_task(&run, run.jobs.iter().map(|job| job.start)).into_iter().find_map(|(task, starts)| {
        let late_start = |ideals: &[StartsByTask]| {
            starts.iter().enumerate().find_map(|(started, &actual)| {
                let allowed = ideals.iter().map(|ideal| ideal[&task][started]).max().unwrap() + allowance;
                (actual > allowed).then_some(Violation::LateTask { task, started, allowed, actual })
            })
        };
        // A task's number means nothing to the broker, so any task may be the last to get its first turn. Computing that schedule
        // for every task would be slow, so the usual one comes first.
        late_start(&in_order_of_numbers)?;
        late_start(&ideals(Some(task)))
    })
}

/// Postpones each job's arrival until its key's earlier jobs of other tasks have started. That wait is the key's, and not the task's.
fn as_offered_to_tasks(run: &Workload) -> Workload {
    let mut offered = run.clone();
    let mut latest = BTreeMap::<Key, Job>::new();
    for job in &mut offered.jobs {
        if let Some(previous) = latest.get(&job.key) {
            let is_same_task = run.task_of(previous) == run.task_of(job);
            let earliest = if is_same_task { previous.arrival } else { previous.start.unwrap_or(run.end) };
            job.arrival = job.arrival.max(earliest);
        }
        latest.insert(job.key, *job);
    }
    offered.jobs.sort_by_key(|job| job.arrival);
    offered
}

/// Each task's starts in ascending order. A job that has not started counts as starting at the end of the run.
fn starts_by_task(run: &Workload, starts: impl IntoIterator<Item = Option<Duration>>) -> StartsByTask {
    let mut by_task = StartsByTask::new();
    for (job, start) in run.jobs.iter().zip(starts) {
        by_task.entry(run.task_of(job)).or_default().push(start.unwrap_or(run.end));
    }
    by_task.values_mut().for_each(|starts| starts.sort_unstable());
    by_task
}

/// Jobs without a key wait as one key in each partition. So two that are left in two partitions are each their key's only job.
fn late_key(run: &Workload) -> Option<Violation> {
    let all = waits(&with_keyless_partitioned(run), |key| match key {
        Key::Keyless(number) => i16::try_from(number % usize::from(run.partitions)).unwrap(),
        Key::Customer(_) => key.partition(run.partitions).unwrap(),
    });
    all.iter().find_map(|(&wait, keys)| {
        let actual_turns = wait.actual_turns(run);
        // One turn for each slot takes the time of one job.
        let beyond_one_job = actual_turns.checked_sub(run.slots())?;
        let ideal_turns = wait.ideal_turns(run, &all);
        let is_late = beyond_one_job > ideal_turns * FACTOR as usize;
        is_late.then_some(Violation::LateKey { key: keys[0], wait, ideal_turns, actual_turns })
    })
}

/// Looks at every share that is due for the time of three jobs. Slots become free during the first, and the other two are measured.
fn small_share(run: &Workload) -> Option<Violation> {
    let settling = longest_job(run) + REACTION;
    let times = (0..).map(|number| settling * number / SAMPLES).take_while(|time| *time <= run.end);
    let samples: Vec<_> = times.map(|time| (time, ideal_shares(run, time, KeyOrder::OldestFirst))).collect();
    for window in samples.windows(3 * SAMPLES as usize + 1) {
        let (began, first_shares) = &window[0];
        let period = *began + settling..*began + settling * 3;
        for &party in first_shares.keys() {
            let ideal = window.iter().map(|(_, shares)| shares.get(&party).copied().unwrap_or(0)).min().unwrap();
            // Its last slot may come from a tie, and then it is due only in turns.
            let certain = ideal.saturating_sub(1);
            if certain == 0 {
                continue;
            }
            let actual = slots_held(run.jobs.iter().filter(|job| parties(run, job).contains(&party)), period.start, period.end);
            let is_too_little_for = |due: u32| actual < f64::from(due) / f64::from(FACTOR);
            // A key that wins a tie can reach its later jobs in other tasks, and so gain several slots. Those are not certain either.
            let after_lost_ties = |time| ideal_shares(run, time, KeyOrder::NewestFirst).get(&party).copied().unwrap_or(0);
            if is_too_little_for(certain) && window.iter().all(|(time, _)| is_too_little_for(after_lost_ties(*time))) {
                return Some(Violation::SmallShare { party, period, ideal, actual });
            }
        }
    }
    None
}

/// How the ideal scheduler divides all slots among the jobs that the broker has not finished at this time.
fn ideal_shares(run: &Workload, time: Duration, order: KeyOrder) -> BTreeMap<Party, u32> {
    let is_unfinished = |job: &Job| job.arrival <= time && job.start.is_none_or(|start| start + job.length > time);
    let [mut shares, partitioned] = [run, &with_keyless_partitioned(run)].map(|workload| {
        let mut shares = BTreeMap::<Party, u32>::new();
        for party in ideal::allot(workload, is_unfinished, order).into_iter().flat_map(|job| parties(run, &run.jobs[job])) {
            *shares.entry(party).or_default() += 1;
        }
        shares
    });
    for (party, share) in &mut shares {
        *share = partitioned.get(party).copied().unwrap_or(0).min(*share);
    }
    shares
}

/// The broker counts the jobs without a key as one key in each partition, which leaves less to the customers of their task.
fn with_keyless_partitioned(run: &Workload) -> Workload {
    let partitions = usize::from(run.partitions);
    let mut partitioned = run.clone();
    for (index, job) in partitioned.jobs.iter_mut().enumerate() {
        if let Key::Keyless(task) = job.key {
            job.key = Key::Keyless(task * partitions + index % partitions);
        }
    }
    partitioned
}
