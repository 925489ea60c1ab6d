//! The messages of one call.

use std::sync::{Arc, Weak};

use hqueue_delivery::{
    AttemptLimit, CallId, Epoch, FailureCause, FailureFacts, FailureOrigin, Request, Suspicion, TaskList, TaskPolicy, TopicId,
    TopicRuns,
};
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::shares::CountedCall;
use crate::subscription::flow::TransitPermit;
use crate::subscription::outcome::Exchange;
use crate::subscription::report::{CallTally, TaskFigures, listed_topic};
use crate::subscription::transport::Bodies;

#[derive(Debug)]
pub struct Batch {
    pub call: CallId,
    pub messages: u32,
    pub bytes: usize,
    /// The first message, with its earlier attempts and failures.
    pub first: MessageId,
    pub attempts: u32,
    pub suspicion: Suspicion,
    /// Its messages were finished before, and get one attempt.
    pub is_redelivery: bool,
    /// The same, but that is one of the attempts of a retry.
    pub is_retry: bool,
    /// Its job is ahead of unfinished messages, which the call holds back. The job's results do not count, so it runs again after them.
    pub has_overtaken: bool,
    /// Its job began under another call, and perhaps in an earlier epoch.
    pub is_adopted: bool,
    /// Its worker has given no result that counts, although the messages may have run.
    pub is_in_doubt: bool,
    /// It is at its last attempt, but its worker was told otherwise because of its task's outage. A failure then does not count.
    pub is_spared: bool,
    pub epoch: Option<Epoch>,
    /// For an adopted job: the epoch in which it began.
    pub adopted_epoch: Option<Epoch>,
    pub may_have_run: bool,
    /// If it has unique jobs: the partition's newest id before it was sent. Their successes cover the equal jobs up to there. It is
    /// taken away once a reply might not mean that a job has run to its end in this very push.
    pub covers_to: Option<MessageId>,
    /// The policy of all its messages, if its worker has named its tasks.
    pub task: Option<TaskPolicy>,
    pub exchange: Exchange,
    pub tally: CallTally,
    /// Set under key ordering.
    pub counted: Option<CountedCall>,
    /// The tasks of its messages. Empty if its consumer has none, or it was adopted.
    tasks: TopicRuns,
    bodies: Option<Arc<Bodies>>,
    ids: Vec<MessageId>,
    /// Once the bodies are freed: each message whose topic differs from that of the one before it.
    topics: Vec<(MessageId, Box<str>, TopicId)>,
}

impl Batch {
    pub fn new(request: Request, mut memory: TransitPermit) -> Self {
        let Request { call, slices, topics, attempts, suspicion, is_redelivery, is_retry, epoch, may_have_run, .. } = request;
        let messages = slices.iter().map(|slice| slice.count).sum();
        let bytes = slices.iter().map(|slice| slice.bytes.len()).sum();
        let first = slices.first().map_or(MessageId::MIN, |slice| slice.first);
        memory.shrink_to(bytes);
        let bodies = Some(Bodies::new(slices, memory));
        Self {
            call,
            messages,
            bytes,
            first,
            attempts,
            suspicion,
            is_redelivery,
            is_retry,
            has_overtaken: false,
            is_adopted: false,
            is_in_doubt: false,
            is_spared: false,
            epoch,
            adopted_epoch: None,
            may_have_run,
            covers_to: None,
            task: None,
            exchange: Exchange::default(),
            tasks: topics.clone(),
            tally: CallTally::new(topics),
            counted: None,
            bodies,
            ids: Vec::new(),
            topics: Vec::new(),
        }
    }

    /// The batch of a job that is already running.
    pub fn adopted(request: &Request, ids: &[MessageId]) -> Self {
        let Request { call, attempts, suspicion, is_redelivery, is_ahead, epoch, adopted_epoch, .. } = *request;
        let messages = ids.len().try_into().unwrap_or(u32::MAX);
        let first = ids.first().copied().unwrap_or(MessageId::MIN);
        Self {
            call,
            messages,
            bytes: 0,
            first,
            attempts,
            suspicion,
            is_redelivery,
            is_retry: false,
            has_overtaken: is_ahead,
            is_adopted: true,
            is_in_doubt: false,
            is_spared: false,
            epoch,
            adopted_epoch,
            may_have_run: true,
            covers_to: None,
            task: None,
            exchange: Exchange::default(),
            tasks: TopicRuns::default(),
            tally: CallTally::default(),
            counted: None,
            bodies: None,
            ids: ids.to_vec(),
            topics: Vec::new(),
        }
    }

    /// Takes its policy from the tasks of the worker that gets it, or has named it.
    pub fn look_up_task(&mut self, tasks: &TaskList) {
        let topic = self.tasks.first().or_else(|| self.first_topic_id());
        self.task = topic.and_then(|topic| tasks.get(&topic).copied());
    }

    /// Prepares for counting its jobs by task, while it still has the bodies.
    pub fn read_topics(&mut self, figures: &TaskFigures) {
        if let Some(bodies) = &self.bodies {
            figures.read_topics(&mut self.tally, &bodies.slices);
        }
    }

    /// Its task's number of attempts, toward which every error and timeout counts.
    pub fn own_attempts(&self) -> Option<u32> {
        self.task?.attempts
    }

    /// The task of its first message, if its worker has declared that.
    pub fn first_task(&self) -> Option<TopicId> {
        self.tasks.first().or_else(|| self.task.and_then(|_| self.first_topic_id()))
    }

    /// The tasks of its first `count` messages. Of an adopted batch, only the first is known.
    pub fn tasks_of(&self, count: u32) -> impl Iterator<Item = TopicId> {
        let later = self.tasks.within(0..count).skip(1);
        self.first_task().into_iter().chain(later.map(|(task, _)| task))
    }

    pub const fn attempt(&self) -> u32 {
        self.attempts.saturating_add(1)
    }

    pub fn limit(&self, options: &SubscriptionConfig) -> AttemptLimit {
        AttemptLimit::of_subscriber(options.max_attempts).for_task(self.own_attempts())
    }

    pub fn is_last_attempt(&self, options: &SubscriptionConfig) -> bool {
        self.limit(options).is_last(self.attempt())
    }

    pub const fn origin(&self) -> FailureOrigin {
        if self.is_retry {
            FailureOrigin::Retry
        } else if self.is_redelivery {
            FailureOrigin::Redrive
        } else if self.is_spared {
            FailureOrigin::CallWithPromisedRetry
        } else {
            FailureOrigin::Call
        }
    }

    /// What the batch itself says about a failure of its first message.
    pub fn facts(&self, cause: FailureCause, options: &SubscriptionConfig) -> FailureFacts {
        FailureFacts::new(self.origin(), cause, self.attempt(), self.limit(options))
    }

    /// Removes all but the first `count` messages, and frees all bodies.
    pub fn truncate(&mut self, count: u32) {
        self.ids = self.free_bodies().iter().take(count as usize).copied().collect();
        self.messages = self.messages.min(count);
    }

    pub fn slices(&self) -> &[StoredSlice] {
        self.bodies.as_ref().map_or(&[], |bodies| &bodies.slices)
    }

    /// A handle for the transport that does not keep the bodies alive.
    pub fn share(&self) -> Weak<Bodies> {
        self.bodies.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Removes the first `count` messages, and frees all bodies.
    pub fn skip(&mut self, count: u32) {
        self.ids = self.free_bodies().get(count as usize..).unwrap_or_default().to_vec();
        self.messages = self.messages.saturating_sub(count);
        self.first = self.ids.first().copied().unwrap_or(self.first);
        self.tasks.skip(count);
        self.attempts = 0;
        self.suspicion = Suspicion::default();
        if self.task.is_some()
            && let Some(task) = self.first_topic_id()
            && let Some(counted) = &mut self.counted
        {
            counted.move_to(task);
        }
    }

    /// Frees the bodies and returns the ids, which are all that is needed to apply a reply.
    pub fn free_bodies(&mut self) -> &[MessageId] {
        if let Some(bodies) = self.bodies.take() {
            let mut previous = None;
            self.ids.reserve_exact(self.messages as usize);
            for message in bodies.slices.iter().flat_map(StoredSlice::messages).flatten() {
                self.ids.push(message.id);
                if previous.replace(message.topic) != Some(message.topic) {
                    self.note_topic(message.id, message.topic);
                }
            }
        }
        &self.ids
    }

    /// The same, together with the tally.
    pub fn ids_and_tally(&mut self) -> (&[MessageId], &mut CallTally) {
        self.free_bodies();
        (&self.ids, &mut self.tally)
    }

    /// Sets the topic of this message and the later ones.
    pub fn note_topic(&mut self, from: MessageId, topic: &[u8]) {
        self.topics.push((from, listed_topic(topic).into(), TopicId::of(topic)));
    }

    /// The topic of the first message. This frees the bodies.
    pub fn first_topic(&mut self) -> Option<Box<str>> {
        self.free_bodies();
        self.noted_topic().map(|(_, topic, _)| topic.clone())
    }

    pub fn first_topic_id(&self) -> Option<TopicId> {
        let first = self.slices().first().and_then(|slice| slice.messages().flatten().next());
        first.map(|message| TopicId::of(message.topic)).or_else(|| self.noted_topic().map(|(.., id)| *id))
    }

    fn noted_topic(&self) -> Option<&(MessageId, Box<str>, TopicId)> {
        self.topics.iter().rfind(|(from, ..)| *from <= self.first)
    }
}
