//! Asking everybody for the facts about one message, at the owner of its partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_protocol::generated::{TExplanation, TMessageStanding};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::store::StoreError;
use tokio::sync::OnceCell;

use super::facts::{Facts, Held, Letter, Past};
use super::verdict::{Verdict, explanation};
use super::words;
use crate::catalog::Queue;
use crate::dead_letters::DeadLetters;
use crate::partition::{Found, MessageScanner, TopicFilter, count_between, look_up};
use crate::peer::Origin;
use crate::refusal::Refusal;
use crate::subscription::{
    Call, CallResult, Commands, LogEntry, Obstacle, Standing, Subscription, SubscriptionState, SubscriptionWorker, What, lag,
};

/// With a topic filter at most so many messages are looked at to count those before the message.
const LOOK_AT_MOST: u64 = 100_000;

/// The letters of the message, by subscriber.
type Letters = BTreeMap<Vec<u8>, Letter>;

/// Collects the facts about a message from the store, the subscriptions and the dead letters.
#[derive(Debug)]
pub struct Explainer<'a> {
    dead_letters: &'a DeadLetters,
}

impl<'a> Explainer<'a> {
    pub const fn new(dead_letters: &'a DeadLetters) -> Self {
        Self { dead_letters }
    }

    /// What became of a message of a partition that is ours. `subscriber`: for this one only.
    pub async fn explain(
        &self,
        queue: &Arc<Queue>,
        partition: i16,
        id: MessageId,
        subscriber: Option<&str>,
    ) -> Result<TExplanation, Refusal> {
        let subscriptions = match subscriber {
            None => queue.subscriptions(),
            Some(name) => queue.subscription(name).into_iter().collect(),
        };
        let found = look_up(&*queue.store, partition, id).await?;
        let newest = queue.store.committed(partition)?.last;
        let (state, text) = words::of_message(&found, newest);
        let message = match &found {
            Found::Stored(slice) => slice.messages().next().transpose().ok().flatten(),
            Found::Never { .. } | Found::Gone { .. } => None,
        };
        let standings = match found {
            Found::Never { .. } => Vec::new(),
            Found::Stored(_) | Found::Gone { .. } => {
                // Before the letters: a letter is kept before the subscription goes on.
                let mut asked = Vec::with_capacity(subscriptions.len());
                for subscription in &subscriptions {
                    asked.push((subscription, now(subscription, partition, id, message.as_ref()).await));
                }
                let letters = self.letters(queue, partition, id).await;
                self.standings(queue, (partition, id), &found, asked, letters, subscriber).await?
            }
        };
        Ok(TExplanation {
            queue_name: Some(queue.name.as_str().as_bytes().to_vec()),
            partition: Some(partition),
            id: Some(words::wire(id)),
            state: Some(state.to_owned()),
            text: Some(text),
            topic: message.map(|message| message.topic.to_vec()),
            subscriptions: Some(standings),
            deliver_at_ms: None,
            job_i_d: None,
            outcome: None,
            outcome_reason: None,
        })
    }

    /// The error says why they cannot be told.
    async fn letters(&self, queue: &Queue, partition: i16, id: MessageId) -> Result<Letters, String> {
        let all = self.dead_letters.find(queue, partition, id).await.map_err(|refusal| refusal.message)?;
        let letter = |kept: hqueue_protocol::generated::TKeptLetter| {
            let at = kept.id.and_then(|id| Some(MessageId::new(id.timestamp?, id.sequence_i_d?)))?;
            let attempts = u32::try_from(kept.attempts?).unwrap_or_default();
            Some((kept.subscriber?, Letter { id: at, attempts, error: kept.error.unwrap_or_default() }))
        };
        Ok(all.into_iter().filter_map(letter).collect())
    }

    async fn standings(
        &self,
        queue: &Queue,
        (partition, id): (i16, MessageId),
        found: &Found,
        asked: Vec<(&Arc<Subscription>, Facts)>,
        letters: Result<Letters, String>,
        subscriber: Option<&str>,
    ) -> Result<Vec<TMessageStanding>, Refusal> {
        let gone = match found {
            Found::Gone { why, .. } => Some(*why),
            Found::Stored(_) | Found::Never { .. } => None,
        };
        let (mut letters, letters_away) = letters.map_or_else(|away| (Letters::new(), Some(away)), |letters| (letters, None));
        let mut standings = Vec::new();
        let former = OnceCell::new();
        for (subscription, mut facts) in asked {
            let name = subscription.reporter().name.as_bytes();
            facts.gone = gone;
            facts.letter = letters.remove(name);
            facts.letters_away.clone_from(&letters_away);
            let mut verdict = explanation(&facts);
            if let (Verdict::Waiting(_), Some(worker)) = (&verdict, subscription.worker(partition)) {
                (facts.first, facts.ahead) = match facts.standing.as_ref().and_then(|standing| standing.place_in_lane) {
                    Some((first, ahead)) => (Some(first), ahead),
                    None => before(queue, &worker, facts.id).await?,
                };
                verdict = explanation(&facts);
            }
            if matches!(verdict, Verdict::BelowCheckpoint | Verdict::LetterGone { .. }) && letters_away.is_none() {
                match former.get_or_init(|| self.dead_letters.find_former(Origin::Client, queue, partition, id)).await {
                    Ok(all) => facts.former_letter = all.iter().find(|letter| letter.subscriber == name).cloned(),
                    Err(_) if matches!(verdict, Verdict::LetterGone { .. }) => {}
                    Err(refusal) => facts.letters_away = Some(refusal.message.clone()),
                }
                verdict = explanation(&facts);
            }
            standings.push(words::standing(name, &facts, &verdict));
        }
        // Letters stay when their subscriber is deleted.
        letters.retain(|name, _| subscriber.is_none_or(|wanted| *name == *wanted.as_bytes()));
        let is_known = |name: &str| standings.iter().any(|s| s.subscriber.as_deref() == Some(name.as_bytes()));
        if let Some(name) = subscriber.filter(|name| !is_known(name) && !letters.contains_key(name.as_bytes())) {
            let facts = Facts { letters_away, ..Facts::unread(id) };
            standings.push(words::standing(name.as_bytes(), &facts, &explanation(&facts)));
        }
        for (name, letter) in letters {
            let facts = Facts { letter: Some(letter), ..Facts::unread(id) };
            standings.push(words::standing(&name, &facts, &explanation(&facts)));
        }
        standings.sort_by(|a, b| a.subscriber.cmp(&b.subscriber));
        Ok(standings)
    }
}

/// How things are now with a subscription.
async fn now(subscription: &Subscription, partition: i16, id: MessageId, message: Option<&StoredMessage<'_>>) -> Facts {
    // Where it is comes before what was noted: a call is noted before it shows in the checkpoint.
    let standing = match subscription.worker(partition) {
        Some(worker) => Some(Commands(&worker).standing(id, message).await),
        None => None,
    };
    facts_with(standing, subscription, partition, id, message)
}

fn facts_with(
    standing: Option<Standing>,
    subscription: &Subscription,
    partition: i16,
    id: MessageId,
    message: Option<&StoredMessage<'_>>,
) -> Facts {
    let reporter = subscription.reporter();
    let filter = subscription.filter();
    let is_selected = |filter: &TopicFilter| message.is_none_or(|message| filter.selects(message));
    let (past, was_unwanted) = carried(reporter.calls.of(partition, id), &filter, is_selected);
    let (endpoint, endpoint_is_away) =
        subscription.route(partition).map(|endpoint| (Arc::clone(&endpoint.address), endpoint.is_unreachable())).unzip();
    let obstacle = standing.as_ref().and_then(|standing| standing.obstacle.as_ref());
    Facts {
        id,
        obstacle_error: obstacle.and_then(|obstacle| error_of(obstacle, reporter.calls.of(partition, obstacle.id))),
        gone: None,
        wanted: message.map(|message| filter.wants(message)),
        was_unwanted,
        held: held(subscription, partition, standing.is_some() && endpoint.is_some()),
        endpoint,
        endpoint_is_away: endpoint_is_away.unwrap_or_default(),
        is_failing: subscription.status().is_failing(),
        window_is_full: subscription.status().is_window_full(partition),
        standing,
        past,
        letter: None,
        former_letter: None,
        letters_away: None,
        first: None,
        ahead: 0,
        last_error: reporter.last_error().map(|error| error.text),
    }
}

/// `events` are those of the obstacle's message.
fn error_of(obstacle: &Obstacle, events: Vec<LogEntry>) -> Option<String> {
    let failure = |event: LogEntry| match event.what {
        What::Call(Call { result: CallResult::Busy(reason), .. }) if obstacle.is_postponed => Some(reason),
        What::Call(Call { result: CallResult::Failed(error) | CallResult::NoAnswer(error), .. }) => Some(Some(error)),
        _ => None,
    };
    obstacle.cause.clone().or_else(|| events.into_iter().rev().find_map(failure).flatten()).map(String::from)
}

/// The state alone of a message that is stored and wanted, for simulations. `letter`: there is one.
#[cfg(test)]
pub fn state_of(subscription: &Subscription, partition: i16, id: MessageId, letter: bool) -> &'static str {
    let standing = subscription.worker(partition).map(|worker| worker.standing(id));
    let mut facts = facts_with(standing, subscription, partition, id, None);
    facts.wanted = Some(true);
    facts.letter = letter.then(|| Letter { id: MessageId::MAX, attempts: 1, error: String::new() });
    explanation(&facts).name()
}

/// `is_served`: what cannot be read has to do with other partitions.
fn held(subscription: &Subscription, partition: i16, is_served: bool) -> Option<Held> {
    if subscription.gate().is_disabled() {
        Some(Held::Disabled)
    } else if subscription.gate().is_paused() {
        Some(Held::Paused)
    } else if !is_served && subscription.status().state() == SubscriptionState::Broken {
        Some(Held::Broken)
    } else if subscription.gate().is_held() {
        Some(Held::ByBroker)
    } else {
        (!subscription.worker(partition)?.report().phase.reads()).then_some(Held::Changing)
    }
}

/// Marks the calls that were made while the filter selected the message. Also returns whether an earlier filter excluded it.
fn carried(events: Vec<LogEntry>, now: &TopicFilter, is_in: impl Fn(&TopicFilter) -> bool) -> (Vec<Past>, bool) {
    let (mut carried, mut was_unwanted) = (is_in(now), false);
    let mut past = Vec::with_capacity(events.len());
    for event in events.into_iter().rev() {
        if let What::Topics { before, .. } = event.what {
            carried = is_in(&before);
            was_unwanted |= !carried;
            continue;
        }
        past.push(Past { event, carried });
    }
    past.reverse();
    (past, was_unwanted)
}

/// The oldest message that the worker has not finished, and how many lie before `id`.
async fn before(queue: &Queue, worker: &SubscriptionWorker, id: MessageId) -> Result<(Option<MessageId>, u64), StoreError> {
    let from = worker.checkpoint().id.successor();
    let filter = worker.filter();
    let store = Arc::clone(&queue.store);
    let mut scanner = MessageScanner::new(store, worker.partition(), filter.clone(), from, id.successor());
    scanner.fill_cold(1, 1).await?;
    let first = scanner.take(1, usize::MAX)?.first().map(|slice| slice.first);
    let stored = count_between(&*queue.store, worker.partition(), &filter, from..id, LOOK_AT_MOST).await?.messages;
    if worker.report().finished == 0 {
        return Ok((first, stored));
    }
    // The store also counts finished messages, which the lag leaves out.
    let backlog = queue.backlog(worker, 0).await?;
    let lag = lag::count(worker, backlog.count.messages, backlog.oldest).await?;
    Ok((first, stored.min(lag.saturating_sub(1))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Moment;

    #[test]
    fn a_call_carried_what_was_wanted_at_its_time() {
        let call = What::Call(Call {
            ids: Default::default(),
            is_reported: false,
            first: MessageId::new(1, 0),
            last: MessageId::new(9, 0),
            gaps: Vec::new(),
            consumed_to: None,
            endpoint: "a:1".into(),
            attempt: 1,
            result: CallResult::Busy(None),
            is_redelivery: false,
            details: None,
            trace: None,
        });
        let topics =
            |names: &[&str]| TopicFilter::new(names.iter().map(|name| name.as_bytes().to_vec()).collect(), Default::default());
        let changed = |before: &[&str]| What::Topics { before: topics(before), to: MessageId::MAX };
        let events = [call.clone(), changed(&[]), call.clone(), changed(&["a", "b"]), call];
        let events: Vec<LogEntry> = events.into_iter().map(|what| LogEntry { at: Moment(0), what }).collect();
        let history = |topic: Option<&[u8]>| {
            let is_in =
                |filter: &TopicFilter| topic.is_none_or(|topic| filter.conditions().matches_topic(filter.exact_topics(), topic));
            carried(events.clone(), &topics(&["a"]), is_in)
        };
        let of = |topic: Option<&[u8]>| -> Vec<bool> { history(topic).0.iter().map(|past| past.carried).collect() };
        assert_eq!(of(Some(b"a")), [true, true, true]);
        assert_eq!(of(Some(b"b")), [true, true, false]);
        assert_eq!(of(Some(b"c")), [true, false, false]);
        assert_eq!(of(None), [true, true, true]);
        let was_unwanted = |topic: &[u8]| history(Some(topic)).1;
        assert_eq!((was_unwanted(b"b"), was_unwanted(b"c")), (false, true));
    }
}
