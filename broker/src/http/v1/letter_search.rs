//! Finds a subscriber's dead letters by time, topic, key and error, with the search that browses any queue.

use std::time::Duration;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TDeadLetterID;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::extract::{Client, Result, SubscriberPath, parse, restore_offset};
use super::messages::browse;
use super::subscribers::details;
use crate::api::{BrowseQuery, Browsed};
use crate::catalog::letter_format;
use crate::wire::{read_id, wire_id};

const PAGE_LETTERS: usize = 1000;
/// Someone waits for a count before confirming a redrive, so a lower bound is better than a longer search.
const COUNT_TIME: Duration = Duration::from_secs(5);

/// A dead letter has to match every field that is given.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema, utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct DeadLetterFilter {
    /// Dead-lettered at or after this time: milliseconds since 1970, an RFC 3339 time or `-10m`.
    pub from: Option<String>,
    /// Dead-lettered before this time.
    pub to: Option<String>,
    /// The topic of the original message.
    #[serde(alias = "task")]
    pub topic: Option<String>,
    /// The value of the `hq-key` header.
    pub key: Option<String>,
    /// Text in the last error. Letter case matters.
    pub error: Option<String>,
}

#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct DeadLetterCount {
    count: u64,
    /// False if the search took too long, so that there may be more.
    exact: bool,
    /// How many of them an operator had set aside with `skip`.
    set_aside: u64,
}

impl DeadLetterFilter {
    /// Whether it has no field or an empty one, as after a script has expanded a variable that is not set.
    pub(super) fn is_blank(&self) -> bool {
        let mut given = [&self.from, &self.to, &self.topic, &self.key, &self.error].into_iter().flatten().peekable();
        given.peek().is_none() || given.any(|text| text.trim().is_empty())
    }

    /// Counts the matches, for a few seconds at most.
    pub(super) async fn count(&self, client: &Client, path: &SubscriberPath) -> Result<DeadLetterCount> {
        let deadline = Instant::now() + COUNT_TIME;
        let mut total = DeadLetterCount::default();
        let mut cursor = None;
        loop {
            let page = self.page(client, path, BrowseQuery { limit: PAGE_LETTERS, cursor, ..BrowseQuery::default() }).await?;
            for letter in page.messages.iter().filter(|letter| letter_format::key(letter).is_some()) {
                total.count += 1;
                total.set_aside += u64::from(letter_format::is_set_aside(&letter_format::attempts_and_error(letter).1));
            }
            if !page.more || Instant::now() >= deadline {
                return Ok(DeadLetterCount { exact: !page.more, ..total });
            }
            cursor = Some(page.cursor);
        }
    }

    /// Reads one page. `paging` has its order, size and start.
    pub(super) async fn page(&self, client: &Client, path: &SubscriberPath, paging: BrowseQuery) -> Result<Browsed> {
        let is_first_page = paging.cursor.is_none() && paging.from.is_none();
        let position = |field, text: &Option<String>| text.clone().map(|text| parse(field, &restore_offset(text))).transpose();
        let mut filter = Filter::default();
        filter.headers.extend(self.topic.clone().map(|topic| (letter_format::TOPIC.to_owned(), topic.into_bytes())));
        let query = BrowseQuery {
            filter,
            queue: letter_format::dead_letter_queue(&path.queue),
            topics: vec![path.subscriber.clone().into()],
            from: paging.from.or(position("from", &self.from)?),
            to: position("to", &self.to)?,
            key: self.key.clone().map(String::into_bytes),
            contains: self.error.clone(),
            ..paging
        };
        let mut page = match browse(client, query).await {
            // The dead-letter queue is created on first use.
            Err(refusal) if refusal.is_not_found() => Browsed::default(),
            page => page?,
        };
        if is_first_page && page.messages.is_empty() && !page.more {
            // A deleted subscriber can still have dead letters, so the name is only checked when there are none.
            details(client, path).await?;
        }
        if let Some(text) = &self.error {
            // The search also finds the text in the value and the other headers.
            page.messages.retain(|letter| letter_format::attempts_and_error(letter).1.contains(text));
        }
        Ok(page)
    }

    /// Returns the oldest matches from an id in the dead-letter queue on, and where to continue. The list is empty only at the end.
    pub(super) async fn next_ids(
        &self,
        client: &Client,
        path: &SubscriberPath,
        from: Option<MessageId>,
    ) -> Result<(Vec<TDeadLetterID>, Option<MessageId>)> {
        let mut cursor = None;
        loop {
            let paging = BrowseQuery { from: from.map(Position::Id), limit: PAGE_LETTERS, cursor, ..BrowseQuery::default() };
            let page = self.page(client, path, paging).await?;
            let keys = page.messages.iter().filter_map(letter_format::key);
            let ids: Vec<_> = keys.map(|key| TDeadLetterID::new(key.partition, wire_id(key.id))).collect();
            if !ids.is_empty() || !page.more {
                let last = page.messages.last().and_then(|letter| letter.id.as_ref()).filter(|_| page.more);
                return Ok((ids, last.map(read_id).transpose()?.map(MessageId::successor)));
            }
            cursor = Some(page.cursor);
        }
    }
}
