//! Turns the options of a delayed put into what its partition's worker stores.

use std::collections::BTreeSet;
use std::time::Duration;

use hqueue_protocol::log_gate::LogGate;
use hqueue_protocol::stored::{PublishOptions, PutBatch};
use hqueue_storage::delayed::{NewPut, PutKey, PutName, Recurrence, Start};
use hqueue_storage::expiry::GuardedTime;
use parking_lot::Mutex;

use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::time::Moment;

const MAX_DELAY_DAYS: i64 = 366;
/// More than an application writes by hand, in about 100 KiB. Further warnings are limited by rate instead.
const REMEMBERED_WARNINGS: usize = 256;

pub(super) fn new_put(
    queue: &Queue,
    batch: PutBatch,
    options: &PublishOptions,
    key: Option<PutKey>,
    now: &GuardedTime,
) -> Result<NewPut, Refusal> {
    let once = |batch| match options.deliver_at_ms {
        Some(due_ms) => NewPut::new(due_ms, batch, key),
        None => NewPut::after(options.delay_ms.unwrap_or(0), now, batch, key),
    };
    let Some(naming) = &options.naming else { return check_delay(once(batch), now) };
    let name = PutName::new(naming.name.clone(), options.key.clone().unwrap_or_default()).map_err(Refusal::invalid)?;
    let put = match Recurrence::of(naming).map_err(Refusal::invalid)? {
        Some(recurrence) => {
            let queue = queue.name.as_str();
            if let Some(warning) = recurrence.warning().filter(|warning| should_log(queue, warning)) {
                tracing::warn!(queue, schedule = ?name.name(), event = "schedule_doubtful", "a schedule may not run as intended: {warning}");
            }
            let start = options.deliver_at_ms.map(Start::At).or(options.delay_ms.map(Start::After)).unwrap_or(Start::Now);
            NewPut::recurring(name, recurrence, start, now, batch).map_err(Refusal::invalid)?
        }
        None => once(batch).named(name),
    };
    check_delay(put.keep_pending(naming.keep_pending).need_pending(options.lookup_only).in_job_queue(queue.has_jobs()), now)
}

fn check_delay(put: NewPut, now: &GuardedTime) -> Result<NewPut, Refusal> {
    // An expression can match less often than once a year.
    let is_cron = matches!(put.recurrence(), Some(Recurrence::Cron { .. }));
    if is_cron || put.due_ms().saturating_sub(now.latest_ms) <= MAX_DELAY_DAYS * 86_400_000 {
        return Ok(put);
    }
    let due = Moment(put.due_ms());
    Err(Refusal::invalid(format!("a message can be delayed by at most a year ({MAX_DELAY_DAYS} days), not until {due}")))
}

/// The partition count by which the partition of a named put was chosen.
pub(super) fn named_among(options: &PublishOptions) -> Option<i16> {
    options.naming.as_ref()?.partitions
}

/// An application declares all its schedules at once, so a rate limit alone would hide every warning but the first.
fn should_log(queue: &str, warning: &str) -> bool {
    static LOGGED: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());
    static FURTHER: LogGate = LogGate::new(Duration::from_secs(10));
    let mut logged = LOGGED.lock();
    if logged.len() < REMEMBERED_WARNINGS {
        logged.insert((queue.to_owned(), warning.to_owned()))
    } else {
        FURTHER.pass().is_some()
    }
}
