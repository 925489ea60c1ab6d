//! Reports messages that a broker has skipped because they are damaged on its disk.

/// Programs that report damage themselves can filter out this module's log target.
pub(crate) fn log(queue: &str, partition: i16, messages: u64) {
    if messages > 0 {
        tracing::warn!(queue, partition, messages, "damaged messages were skipped");
    }
}
