//! Tells the application when a subscriber's endpoint dies or recovers: the `notify` option.
//!
//! ```text
//! calls --> OutageWatch --------> Recorder --compare-and-set--> subscriber's record
//!              ^ |                                                 |        ^
//!              | +-----unsent---> Sender --put--> target queue     |        |
//!              |                     +-------------mark as sent----|--------+
//!              +-------------------reconcile, on every broker------+
//! ```
//!
//! An outage is stored before it is due, and again as it lasts, so it survives restarts and failovers without a wall clock. Each broker
//! has two tasks, so a target that is stuck does not delay the recording of outages. They sleep until a subscriber is added to their
//! list. Neither is on the path of a delivery.
//!
//! `docs/webhooks.md` has the usual rules. These are the rare ones:
//!
//! - An outage continues if its messages become dead letters, expire or are skipped.
//! - A message that had already failed before the latest success begins no outage, and neither does its dead letter or a `resend`. After
//!   a pause, a restart or a move of its partition, such a message can begin one more.
//! - An event is repeated only if an interruption of its put outlasts the target's deduplication window.
//! - While 16 events of a subscriber are waiting, no further outage of it is announced. If it gets another target, they go there.

mod census;
mod recorder;
mod rounds;
mod rule;
mod sender;

use std::sync::Arc;
use std::time::Duration;

pub use self::census::Censuses;
use self::recorder::Recorder;
use self::sender::Sender;
use super::{Api, Context};
use crate::subscription::Watchlists;

/// A stop waits this long for the metadata store. A recovery that is not recorded by then is noticed with the next message.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Notifier {
    recorder: Recorder,
    lists: Arc<Watchlists>,
}

impl Notifier {
    pub fn start(api: &Arc<Api>, broker: &Arc<Context>, lists: Arc<Watchlists>) -> Arc<Self> {
        let notifier = Arc::new(Self { recorder: Recorder::new(Arc::clone(broker)), lists: Arc::clone(&lists) });
        // Such a broker may run on a copy of the data, and its subscribers are not failing.
        if !broker.hold_delivery {
            let running = Arc::clone(&notifier);
            broker.scope.spawn_until_stop(async move { rounds::run(&running.lists.troubled, &running.recorder).await });
            let sender = Sender::new(Arc::clone(api), Arc::clone(broker));
            broker.scope.spawn_until_stop(async move { rounds::run(&lists.unsent, &sender).await });
        }
        notifier
    }

    /// Records the outages and recoveries that the last calls before a stop have shown. Their events are put after the next start, or
    /// by another broker.
    pub async fn finish(&self) {
        let _ = tokio::time::timeout(FINISH_TIMEOUT, self.recorder.record_at_stop()).await;
    }
}
