//! Collects the warnings of a cluster status, so that a caller who may monitor only some queues still gets theirs.

use std::collections::BTreeMap;

/// The key of the warnings that concern every queue and name none.
pub const EVERY_QUEUE: &str = "";

#[derive(Default)]
pub(super) struct Warnings {
    pub(super) all: Vec<String>,
    pub(super) by_queue: BTreeMap<String, Vec<String>>,
}

impl Warnings {
    /// For warnings that may name any queue, or are about the installation.
    pub(super) fn of_cluster(&mut self, warnings: impl IntoIterator<Item = String>) {
        self.all.extend(warnings);
    }

    pub(super) fn of_queue(&mut self, queue: &str, warnings: impl IntoIterator<Item = String>) {
        for warning in warnings {
            self.by_queue.entry(queue.to_owned()).or_default().push(warning.clone());
            self.all.push(warning);
        }
    }
}
