//! Tells the broker what the code says about a queue, which creates the queue if it is missing.

use std::collections::BTreeSet;

use hqueue_protocol::rpc;
use parking_lot::Mutex;

use super::{Admin, QueueSpec, time_to_create};
use crate::error::{Error, ErrorCode};

/// The warnings that this process has logged, with their queues.
static LOGGED: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());

impl QueueSpec {
    /// Whether it has a value that also applies to an existing queue.
    const fn has_settings(&self) -> bool {
        self.ttl_seconds != 0 || self.dedup_window.is_some()
    }
}

impl Admin {
    /// Creates a queue if it is missing, and returns whether it was. It requires the `admin` grant only then.
    ///
    /// An existing queue gets the TTL and the deduplication window, unless they are shorter or an operator has set them. It keeps its
    /// other settings.
    pub async fn ensure_queue(&self, spec: &QueueSpec) -> Result<bool, Error> {
        // The reply to a declaration does not say whether it has created the queue.
        let is_missing = match self.describe_queue(&spec.name).await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => true,
            described => described.map(|_| false)?,
        };
        if is_missing || spec.has_settings() {
            self.declare_queue(spec).await?;
        }
        Ok(is_missing)
    }

    pub(crate) async fn declare_queue(&self, spec: &QueueSpec) -> Result<(), Error> {
        let args = rpc::DeclareQueueArgs { spec: spec.to_wire() };
        for warning in self.call_within::<rpc::DeclareQueue>(&args, time_to_create(spec)).await? {
            let is_new = LOGGED.lock().insert((spec.name.clone(), warning.clone()));
            if is_new {
                tracing::warn!(queue = spec.name, warning, "the broker warns about the settings of this queue");
            }
        }
        Ok(())
    }
}
