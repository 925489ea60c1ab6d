//! Counts the jobs of a queue whose first worker has not started, so that a count need not create the workers' subscriber.

use std::sync::Arc;
use std::time::Duration;

use hqueue_json::JobSelector;
use hqueue_protocol::key::KEY_HEADER;
use tokio::time::Instant;

use crate::api::consume::browse::Browser;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::api::{BrowseQuery, RequestContext};
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::TASK_SUBSCRIBER;

/// Someone is waiting for the figure.
const SEARCH_TIME: Duration = Duration::from_secs(2);
/// Fills most of a page's bytes with small jobs.
const PAGE_JOBS: usize = 4000;

#[derive(Clone, Debug)]
pub struct UnclaimedJobs {
    records: Arc<SubscriberRecords>,
    browser: Arc<Browser>,
}

impl UnclaimedJobs {
    pub const fn new(records: Arc<SubscriberRecords>, browser: Arc<Browser>) -> Self {
        Self { records, browser }
    }

    /// Whether the first worker has yet to create this subscriber, which then gets every stored job.
    pub async fn awaits_first_worker(&self, queue: &Queue, subscriber: &str) -> Result<bool, Refusal> {
        Ok(subscriber == TASK_SUBSCRIBER && self.records.find(queue, subscriber).await?.is_none())
    }

    /// Counts the selected jobs, and returns whether that is all of them.
    pub async fn count(&self, context: RequestContext, queue: &Queue, selector: &JobSelector) -> Result<(i64, bool), Refusal> {
        let deadline = Instant::now() + SEARCH_TIME;
        let mut count = 0;
        let mut cursor = None;
        loop {
            let topics = selector.topic.iter().cloned().collect();
            let query = BrowseQuery { queue: queue.name.to_string(), topics, limit: PAGE_JOBS, cursor, ..BrowseQuery::default() };
            let page = self.browser.browse(context, query).await?;
            for message in &page.messages {
                let key = message.headers.as_ref().and_then(|headers| headers.get(KEY_HEADER));
                count += i64::from(selector.matches(message.topic.as_deref().unwrap_or_default(), key.map(Vec::as_slice)));
            }
            let is_exact = !page.more && page.warnings.is_empty();
            if is_exact || !page.warnings.is_empty() || Instant::now() >= deadline {
                return Ok((count, is_exact));
            }
            cursor = Some(page.cursor);
        }
    }
}
