//! Cancels, retries, lists, counts and awaits jobs, whatever their states.
//!
//! A job can be in three places: among the delayed puts, in its partition, or among the dead letters. These services find out which, and
//! pass the request on to the broker that owns that place.

mod by_id;
mod by_selection;
mod counts;
mod list;
mod unclaimed;
mod wait;

pub use self::by_id::JobChanges;
pub use self::by_selection::SelectionChanges;
pub use self::counts::JobCounts;
pub use self::list::JobList;
pub use self::unclaimed::UnclaimedJobs;
pub use self::wait::JobWaits;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::{TASK_SUBSCRIBER, WORKER_SUBSCRIBERS};

/// The subscriber of a request, in which an empty name means that of the tasks.
pub fn or_tasks(subscriber: &[u8]) -> &[u8] {
    if subscriber.is_empty() { TASK_SUBSCRIBER.as_bytes() } else { subscriber }
}

/// Like [`or_tasks`], except that a queue whose only workers are Celery's has its jobs changed for those.
async fn choose_subscriber(records: &SubscriberRecords, queue: &Queue, subscriber: &[u8]) -> Result<String, Refusal> {
    if subscriber.is_empty() && queue.subscription(TASK_SUBSCRIBER).is_err() {
        for name in WORKER_SUBSCRIBERS {
            if records.find(queue, name).await?.is_some() {
                return Ok(name.to_owned());
            }
        }
    }
    Ok(subscriber_name(subscriber))
}

fn subscriber_name(subscriber: &[u8]) -> String {
    String::from_utf8_lossy(or_tasks(subscriber)).into_owned()
}
