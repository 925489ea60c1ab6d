//! Lists the scheduled jobs, in the order of their due times.
//!
//! A position is the handle of a delayed put, and the number of its messages that earlier pages have covered.

use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Handle;

use super::{JobList, Page, candidate, invalid_cursor};
use crate::explain::{JobOutcome, JobState};
use crate::peer::calls::ReadDelayed;
use crate::refusal::Refusal;
use crate::time::Moment;

/// More than any put has.
const ALL_MESSAGES: usize = u32::MAX as usize;

impl JobList {
    /// Returns the position at which the next page starts.
    pub(super) async fn fill_with_scheduled(
        &self,
        page: &mut Page<'_>,
        partitions: &[i16],
        position: Option<&str>,
    ) -> Result<Option<String>, Refusal> {
        let start = position.map(|text| read_position(text).ok_or_else(invalid_cursor)).transpose()?;
        if let Some((handle, covered)) = start.filter(|(_, covered)| *covered < ALL_MESSAGES)
            && let Some(covered) = self.add_put(page, handle, covered).await?
        {
            return Ok(Some(format!("{handle}.{covered}")));
        }
        let after = start.map(|(handle, _)| handle.to_string()).unwrap_or_default();
        let found = self
            .delayed_jobs
            .list_until(page.context, page.queue, page.selector.clone(), after, page.limit, page.deadline)
            .await?;
        let handles = found.puts.iter().flatten().filter(|put| put.suspended_at_ms.is_none()).filter_map(handle_of);
        let handles: Vec<_> = handles.filter(|handle| partitions.contains(&handle.partition())).collect();
        for (index, handle) in handles.into_iter().enumerate() {
            if page.jobs.len() >= page.limit || (index > 0 && page.is_over()) {
                return Ok(Some(format!("{handle}.0")));
            } else if let Some(covered) = self.add_put(page, handle, 0).await? {
                return Ok(Some(format!("{handle}.{covered}")));
            }
        }
        Ok(found.cursor.map(|handle| format!("{handle}.{ALL_MESSAGES}")))
    }

    /// Adds the jobs of a put after the first `covered`. Returns how many are covered then, if the page has no room for all.
    async fn add_put(&self, page: &mut Page<'_>, handle: Handle, mut covered: usize) -> Result<Option<usize>, Refusal> {
        let filter = page.queue.subscription(page.subscriber).map(|subscription| subscription.filter()).unwrap_or_default();
        while page.jobs.len() < page.limit {
            let limit = page.limit - page.jobs.len();
            let question = ReadDelayed { queue: page.queue.name.to_string(), handle: handle.to_string(), limit, skip: covered };
            let messages = match self.delayed.read(page.context, question).await {
                // It has been released or cancelled.
                Err(refusal) if refusal.is_not_found() => return Ok(None),
                other => other?,
            };
            let has_more = messages.more;
            for message in messages.decode()?.messages().flatten() {
                covered += 1;
                if page.selector.matches_message(&message) && filter.wants(&message) {
                    let job =
                        candidate(handle.partition(), MessageId::MIN, message.topic, message.value, |name| message.header(name));
                    let mut outcome = JobOutcome::new(JobState::Scheduled, None);
                    outcome.due = Some(Moment(handle.due_ms()));
                    page.add(job, outcome.into_wire(String::new()));
                }
            }
            if !has_more {
                return Ok(None);
            }
        }
        Ok(Some(covered))
    }
}

fn handle_of(put: &TDelayedPut) -> Option<Handle> {
    put.handle.as_ref()?.parse().ok()
}

fn read_position(text: &str) -> Option<(Handle, usize)> {
    let (handle, covered) = text.split_once('.')?;
    Some((handle.parse().ok()?, covered.parse().ok()?))
}
