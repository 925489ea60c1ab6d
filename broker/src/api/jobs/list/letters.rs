//! Finds the candidates for a list among the dead letters: the dead jobs, and those that are being retried.
//!
//! A letter has all of its job, which may have expired from its partition.

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;

use super::candidate;
use super::order::Order;
use crate::catalog::letter_format::{Origin, TOPIC};
use crate::catalog::{LetterIndex, PendingLetter, PendingLetters, Queue};
use crate::dead_letters::read_many;
use crate::peer::job_calls::{Candidates, FindCandidates, ListedState, Rank};
use crate::refusal::Refusal;

/// One search examines this many entries of the index, which takes a few milliseconds.
const MAX_EXAMINED: usize = 20_000;
/// Only the letter has the key, so a search by key reads this many.
const READ_FOR_KEY: usize = 2000;
const READ_BYTES: usize = 1 << 20;

/// A job's rank, the partition and id of its message, and the id of its letter.
type Entry = (Rank, Origin, MessageId);

pub(super) async fn find(letters: &Queue, partitions: i16, question: &FindCandidates) -> Result<Candidates, Refusal> {
    let Some(index) = &letters.letters else { return Ok(Candidates::default()) };
    let (mut entries, mut end) = match question.state {
        ListedState::Dead => dead(index, partitions, question),
        _ => {
            let now_ms = letters.store.now().earliest_ms;
            index.with_pending(&question.subscriber, |all| pending(all, question, now_ms)).unwrap_or_default()
        }
    };
    entries.retain(|(rank, ..)| *rank >= question.start && end.is_none_or(|end| *rank < end));
    entries.sort_unstable();
    let count = if question.selector.key.is_some() { READ_FOR_KEY } else { question.limit };
    end = entries.get(count).map(|(rank, ..)| *rank).or(end);
    entries.truncate(count);
    entries.sort_unstable_by_key(|(.., letter)| *letter);
    let ids: Vec<_> = entries.iter().map(|(.., letter)| *letter).collect();
    let mut jobs = Vec::new();
    let mut read = 0;
    while let Some(unread) = ids.get(read..).filter(|unread| !unread.is_empty()) {
        let page = read_many(letters, unread, READ_BYTES).await?;
        for (letter, (_, (partition, id), _)) in page.iter().zip(entries.iter().skip(read)) {
            let Some(letter) = letter else { continue };
            let header = |name: &str| letter.headers.as_ref()?.get(name).map(Vec::as_slice);
            let task = header(TOPIC).unwrap_or_default();
            if question.selector.matches(task, header(KEY_HEADER)) {
                jobs.push(candidate(*partition, *id, task, letter.value.as_deref().unwrap_or_default(), header));
            }
        }
        read += page.len();
    }
    Ok(Order::of(question.state).merge([Candidates { jobs, end }], question.limit))
}

/// Also returns the rank from which there may be others.
fn dead(index: &LetterIndex, partitions: i16, question: &FindCandidates) -> (Vec<Entry>, Option<Rank>) {
    let order = Order::of(question.state);
    let count = (MAX_EXAMINED / usize::from(partitions.unsigned_abs()).max(1)).max(1);
    let mut entries = Vec::new();
    let mut end = None;
    for partition in 0..partitions {
        let mut own = index.before(&question.subscriber, (partition, order.ids_from(partition, question.start).end), count + 1);
        if own.len() > count {
            end = end.into_iter().chain(own.pop().map(|(id, ..)| order.rank(partition, id))).min();
        }
        let selected = own.into_iter().filter(|(.., topic)| has_topic(question, *topic));
        entries.extend(selected.map(|(id, letter, _)| (order.rank(partition, id), (partition, id), letter)));
    }
    (entries, end)
}

fn pending(all: &PendingLetters, question: &FindCandidates, now_ms: i64) -> (Vec<Entry>, Option<Rank>) {
    let order = Order::of(question.state);
    let is_in_state = |origin: &Origin, letter: &PendingLetter| match question.state {
        ListedState::Running => all.running.contains(origin),
        state => (state == ListedState::Retrying) == (letter.mark.attempts > 0 || letter.mark.due_ms > now_ms),
    };
    // No partition has an earlier id of that rank than the last one.
    let mut letters = all.iter_from(order.ids_from(i16::MAX, question.start).start);
    let examined = letters.by_ref().take(MAX_EXAMINED);
    let selected = examined.filter(|(origin, letter)| has_topic(question, letter.topic) && is_in_state(origin, letter));
    let entries = selected.map(|(origin @ (partition, id), letter)| (order.rank(partition, id), origin, letter.id)).collect();
    (entries, letters.next().map(|((partition, id), _)| order.rank(partition, id)))
}

fn has_topic(question: &FindCandidates, topic: TopicId) -> bool {
    question.selector.topic.as_deref().is_none_or(|wanted| TopicId::of(wanted) == topic)
}
