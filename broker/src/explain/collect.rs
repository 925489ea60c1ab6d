//! Gathers the facts about one message, at the owner of its partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::TExplanation;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::delayed::HEADER;
use hqueue_storage::store::MissingReason;

use super::facts::{Facts, Letter};
use super::outcome::{JobOutcome, JobState};
use super::past::Subject;
use super::verdict::{Verdict, explanation};
use super::{present, words};
use crate::catalog::Queue;
use crate::dead_letters::DeadLetters;
use crate::partition::{Found, look_up};
use crate::peer::Origin;
use crate::refusal::Refusal;
use crate::subscription::Subscription;
use crate::time::Moment;

/// The letters of the message, by subscriber.
type Letters = BTreeMap<Vec<u8>, Letter>;
/// The facts for each subscriber, by name.
type AllFacts = BTreeMap<Vec<u8>, Facts>;

/// Collects the facts about a message from the store, the subscriptions, the history and the dead letters.
#[derive(Debug)]
pub struct Explainer<'a> {
    dead_letters: &'a DeadLetters,
}

impl<'a> Explainer<'a> {
    pub const fn new(dead_letters: &'a DeadLetters) -> Self {
        Self { dead_letters }
    }

    /// Says in detail what has become of a message, for one subscriber or for all.
    pub async fn explain(
        &self,
        queue: &Queue,
        partition: i16,
        id: MessageId,
        subscriber: Option<&str>,
    ) -> Result<TExplanation, Refusal> {
        let is_complete = subscriber.is_some() || queue.has_started_subscribers(partition);
        let found = look_up(&*queue.store, partition, id).await?;
        let (state, text) = words::of_message(&found, queue.store.committed(partition)?.last);
        let message = message_of(&found);
        let all = self.gather(queue, Subject { partition, id, message: message.as_ref() }, &found, subscriber).await;
        let outcome = summarize(&found, &all, is_complete);
        let mut standings = Vec::new();
        for (name, mut facts) in all {
            if let Verdict::Waiting(_) = explanation(&facts)
                && let Some(worker) = queue.worker(&String::from_utf8_lossy(&name), partition)
            {
                (facts.first, facts.ahead) = match facts.standing.as_ref().and_then(|standing| standing.place_in_lane) {
                    Some((first, ahead)) => (Some(first), ahead),
                    None => present::before(queue, &worker, id).await?,
                };
            }
            standings.push(words::standing(&name, &facts, &explanation(&facts)));
        }
        let job = JobId::of_message(partition, id, message.as_ref().and_then(|message| message.header(HEADER)));
        Ok(TExplanation {
            queue_name: Some(queue.wire_name()),
            partition: Some(partition),
            id: Some(words::wire(id)),
            state: Some(state.to_owned()),
            text: Some(text),
            topic: message.map(|message| message.topic.to_vec()),
            subscriptions: Some(standings),
            deliver_at_ms: None,
            job_i_d: Some(job.to_string()),
            outcome: Some(outcome.state.name().to_owned()),
            outcome_reason: outcome.reason.map(str::to_owned),
        })
    }

    /// Only the state of a job, for which the messages ahead of it need not be counted.
    pub async fn outcome(
        &self,
        queue: &Queue,
        partition: i16,
        id: MessageId,
        subscriber: Option<&str>,
    ) -> Result<JobOutcome, Refusal> {
        let is_complete = subscriber.is_some() || queue.has_started_subscribers(partition);
        let found = look_up(&*queue.store, partition, id).await?;
        let message = message_of(&found);
        let all = self.gather(queue, Subject { partition, id, message: message.as_ref() }, &found, subscriber).await;
        Ok(summarize(&found, &all, is_complete))
    }

    /// The state of a job whose subscriber does not exist, as before the first worker has started.
    pub async fn outcome_without_subscriber(&self, queue: &Queue, partition: i16, id: MessageId) -> Result<JobOutcome, Refusal> {
        Ok(summarize(&look_up(&*queue.store, partition, id).await?, &AllFacts::new(), true))
    }

    async fn gather(&self, queue: &Queue, subject: Subject<'_>, found: &Found, subscriber: Option<&str>) -> AllFacts {
        let gone = match found {
            Found::Never { .. } => return AllFacts::new(),
            Found::Gone { why, .. } => Some(*why),
            Found::Stored(_) => None,
        };
        let subscriptions = match subscriber {
            None => queue.subscriptions(),
            Some(name) => queue.subscription(name).into_iter().collect(),
        };
        // A message that one filter has passed can be unfinished under the next, so their facts must not be mixed.
        let revisions = || subscriptions.iter().map(|subscription| subscription.filter_revision()).sum::<u64>();
        let mut all = loop {
            let before = revisions();
            let all = delivery_facts(queue, &subscriptions, subject, gone).await;
            if revisions() == before {
                break all;
            }
        };
        if let Some(name) = subscriber {
            all.entry(name.into()).or_insert_with(|| Facts::unread(subject.id));
        }
        match self.letters(queue, subject.partition, subject.id).await {
            Ok(mut letters) => {
                letters.retain(|name, _| subscriber.is_none_or(|wanted| name == wanted.as_bytes()));
                // Letters stay when their subscriber is deleted.
                for (name, letter) in letters {
                    all.entry(name).or_insert_with(|| Facts::unread(subject.id)).letter = Some(letter);
                }
                self.add_former_letters(queue, subject, &mut all).await;
            }
            Err(why) => all.values_mut().for_each(|facts| facts.letters_away = Some(why.clone())),
        }
        all
    }

    /// The error says why they cannot be told.
    async fn letters(&self, queue: &Queue, partition: i16, id: MessageId) -> Result<Letters, String> {
        let all = self.dead_letters.find(queue, partition, id).await.map_err(|refusal| refusal.message)?;
        let letter = |kept: hqueue_protocol::generated::TKeptLetter| {
            let at = kept.id.and_then(|id| Some(MessageId::new(id.timestamp?, id.sequence_i_d?)))?;
            let attempts = u32::try_from(kept.attempts?).unwrap_or_default();
            let retry = kept.retry_due_at_ms.map(|due_ms| (Moment(due_ms), kept.retry_attempts > Some(0)));
            Some((kept.subscriber?, Letter { id: at, attempts, error: kept.error.unwrap_or_default(), retry }))
        };
        Ok(all.into_iter().filter_map(letter).collect())
    }

    /// Looks for removed letters if nothing else tells how the message has ended.
    async fn add_former_letters(&self, queue: &Queue, subject: Subject<'_>, all: &mut AllFacts) {
        let is_open = |facts: &Facts| matches!(explanation(facts), Verdict::BelowCheckpoint | Verdict::LetterGone { .. });
        if !all.values().any(is_open) {
            return;
        }
        let former = self.dead_letters.find_former(Origin::Client, queue, subject.partition, subject.id).await;
        for (name, facts) in all.iter_mut().filter(|(_, facts)| is_open(facts)) {
            match &former {
                Ok(letters) => facts.former_letter = letters.iter().find(|letter| letter.subscriber == *name).cloned(),
                Err(_) if matches!(explanation(facts), Verdict::LetterGone { .. }) => {}
                Err(refusal) => facts.letters_away = Some(refusal.message.clone()),
            }
        }
    }
}

/// The facts that the subscriptions and their history have.
async fn delivery_facts(
    queue: &Queue,
    subscriptions: &[Arc<Subscription>],
    subject: Subject<'_>,
    gone: Option<MissingReason>,
) -> AllFacts {
    // The present comes first, because a call is noted and a letter is stored before their message is finished.
    let mut asked = Vec::with_capacity(subscriptions.len());
    for subscription in subscriptions {
        asked.push((&**subscription, Facts { gone, ..present::facts(subscription, subject).await }));
    }
    let stored = match &queue.history {
        Some(journal) => subject.add_stored_past(journal, &mut asked).await,
        None => Ok(()),
    };
    let mut all = AllFacts::new();
    for (subscription, mut facts) in asked {
        facts.history_away = stored.as_ref().err().map(|refusal| refusal.message.clone());
        if facts.past.is_empty() && (queue.history.is_none() || stored.is_err()) {
            subject.add_past(&mut facts, subscription, &[]);
        }
        all.insert(subscription.reporter().name.clone().into_bytes(), facts);
    }
    all
}

fn message_of(found: &Found) -> Option<StoredMessage<'_>> {
    let Found::Stored(slice) = found else { return None };
    slice.messages().next()?.ok()
}

/// The outcome for the subscriber that needs the most attention. `is_complete` means that no subscriber is missing.
fn summarize(found: &Found, all: &AllFacts, is_complete: bool) -> JobOutcome {
    if let Found::Never { .. } = found {
        return JobOutcome::new(JobState::Unknown, Some("not_found"));
    } else if !is_complete {
        return JobOutcome::unavailable("the partition's subscribers are starting".to_owned());
    }
    let ranked = all.iter().map(|(name, facts)| {
        let verdict = explanation(facts);
        let outcome = JobOutcome::of(facts, &verdict);
        let is_excluded = facts.was_excluded && matches!(verdict, Verdict::PassedOver { .. });
        let is_unwanted = is_excluded || matches!(verdict, Verdict::Filtered { .. } | Verdict::BeforeStart | Verdict::NotRead);
        // Without its message, the subscribers that never wanted it cannot be told from those whose history is gone.
        let is_silent = facts.may_be_unwanted && outcome.state == JobState::Unknown;
        ((outcome.unavailable.is_none(), is_unwanted, is_silent, outcome.state), name, outcome)
    });
    match ranked.min_by_key(|(rank, ..)| *rank) {
        Some(((_, is_unwanted, ..), name, mut outcome)) => {
            // If nobody wants the message, one subscriber has no more to do with it than the others.
            outcome.subscriber = (!is_unwanted || all.len() == 1).then(|| name.clone());
            outcome
        }
        None if matches!(found, Found::Stored(_)) => JobOutcome::new(JobState::Queued, Some("no_subscriber")),
        None => JobOutcome::new(JobState::Unknown, Some("gone")),
    }
}
