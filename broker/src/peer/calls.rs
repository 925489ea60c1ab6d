//! The calls between brokers that the IDL does not declare. During a rolling upgrade, the last release makes and serves them too.
//!
//! The exception is `cluster::Greet`, which is part of opening a connection to a peer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_json::JobSelector;
use hqueue_metadata::{FormerTopics, PassedMessages};
use hqueue_protocol::generated::{TClusterStatus, TDelayedPage, TDelayedPut, TQueueStatus};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{self, Method};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::job_calls::{
    Candidates, ChangeLetters, ChangeOwnedJob, ChangedJob, ChangedLetters, FindCandidates, FindDelayedJobs, JobIds, OfferRetries,
};
use super::json_call::{JsonArgs, Question};
use super::registration_args::RegistrationArgs;
use crate::catalog::letter_format::Removal;
use crate::delayed::NameAction;
use crate::subscription::{Amounts, Attempt, AttemptFilter, Evidence, FoundJobs, Loan, Trend};

macro_rules! questions {
    ($($(#[$doc:meta])* $question:ident = $name:literal -> $answer:ty;)*) => { $(
        $(#[$doc])*
        impl Question for $question {
            const NAME: &'static str = $name;
            const AT_OWNER: &'static str = concat!("owner:", $name);
            type Answer = $answer;
        }
    )* };
}

macro_rules! methods {
    ($($(#[$doc:meta])* $method:ident = $name:literal ($args:ty) -> $success:ty;)*) => { $(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $method;

        impl Method for $method {
            const NAME: &'static str = $name;
            const AT_OWNER: &'static str = concat!("owner:", $name);
            type Args = $args;
            type Success = $success;
        }
    )* };
}

questions! {
    AwaitMessages = "awaitMessages" -> Vec<i16>;
    BorrowTokens = "borrowTokens" -> Option<Loan>;
    /// The answer is the number of messages that were still pending.
    CancelOwnedPuts = "cancelOwnedPuts" -> u64;
    ChangeLetters = "changeLetters" -> ChangedLetters;
    ChangeOwnedJob = "changeOwnedJob" -> ChangedJob;
    FindCandidates = "findCandidates" -> Candidates;
    FindDelayedJobs = "findDelayedJobs" -> JobIds;
    CommandJobs = "commandJobs" -> Affected;
    CountWaits = "countWaits" -> u64;
    FindFormerLetters = "findFormerLetters" -> Vec<FormerLetter>;
    FindPassed = "findPassed" -> Option<PassedMessages>;
    ForgetWaiting = "forgetWaiting" -> ();
    Narrowing = "countFilteredOut" -> Skipped;
    ReadAttempts = "readAttempts" -> Vec<Attempt>;
    ReadDelayed = "readDelayed" -> DelayedMessages;
    ReadEvidence = "readEvidence" -> Option<Evidence>;
    ReadHistory = "readHistory" -> Vec<Sample>;
    ReadJobs = "readJobs" -> FoundJobs;
    ReadLag = "readLag" -> BTreeMap<i16, PartitionLag>;
    ReadNextSequences = "readNextSequences" -> Sequences;
    /// The answer leaves out the subscribers that are active, have caught up and have no problem.
    ReadOutlines = "readOutlines" -> Vec<(String, Outline)>;
    ReadSighting = "readSighting" -> Sighting;
    ReadTaskHistory = "readTaskHistory" -> Vec<TaskSamples>;
    /// The answer is by queue and subscriber, and leaves out those with nothing to report.
    ReadTrends = "readTrends" -> Vec<((String, String), Trend)>;
    ReadUsage = "readUsage" -> Usage;
    RemoveAccepted = "removeAccepted" -> ();
    /// The answer is the number of partitions in which the key was waiting.
    ResumeOwnedKey = "resumeOwnedKey" -> u64;
    /// The answer is the number of the key's messages, and how many of them are not stored as dead letters yet.
    SkipOwnedKey = "skipOwnedKey" -> (u64, u64);
    /// The answer has the partitions whose new checkpoints are stored.
    SeekPart = "seekPart" -> (Vec<i16>, Skipped);
    InterruptOwnedKey = "interruptOwnedKey" -> Interrupted;
}

methods! {
    /// Looks for the data of an earlier queue with this name. The result is what was found as JSON, or `null`.
    FindLeftover = "findLeftover" (rpc::DescribeQueueArgs) -> String;
    ForwardedRenew = "renew" (RegistrationArgs) -> ();
    ForwardedUnsubscribe = "unsubscribe" (RegistrationArgs) -> ();
    /// The result is a list of [`Attempted`](super::job_calls::Attempted) as JSON.
    OfferAttempts = "offerRetries" (OfferRetries) -> String;
    /// Like `clusterStatus`, but large queues are summarized from digests.
    Overview = "overview" (rpc::ClusterStatusArgs) -> TClusterStatus;
    /// Like `queueStatus`, but lists only these subscribers.
    PartialStatus = "partialStatus" (JsonArgs<Shown>) -> TQueueStatus;
    /// Examines the next delayed puts of the broker's partitions. The cursor is the last one that it has examined.
    SearchDelayed = "searchDelayed" (JsonArgs<DelayedSearch>) -> TDelayedPage;
    /// The result is the messages in stored form, followed by a summary as JSON.
    SearchMessages = "searchMessages" (JsonArgs<Search>) -> Vec<Vec<u8>>;
    /// The result is the pending put, or empty.
    VisitName = "visitName" (JsonArgs<NameVisit>) -> Vec<TDelayedPut>;
}

/// Waits until some of these partitions have a message that the subscriber has not consumed, and returns those.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AwaitMessages {
    pub queue: String,
    pub subscriber: String,
    /// For each partition, the id before which nothing is of interest.
    pub from: Vec<(i16, (i64, i16))>,
    pub wait_ms: u64,
}

/// Asks the owner of a queue's dead letters for those that one message has had.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindFormerLetters {
    pub queue: String,
    pub partition: i16,
    #[serde(with = "IdFields")]
    pub id: MessageId,
}

/// Has the owner of a queue's dead letters remove those whose messages have been accepted or cancelled since.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveAccepted {
    pub queue: String,
    pub subscriber: String,
    pub partition: i16,
    /// The timestamps and sequence numbers of their messages.
    pub ids: Vec<(i64, i16)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub are_cancelled: bool,
}

/// A dead letter that has been removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerLetter {
    pub subscriber: Vec<u8>,
    pub stored_ms: i64,
    pub removed_ms: i64,
    pub removal: Option<Removal>,
    pub attempts: u32,
    pub error: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindPassed {
    pub queue: String,
    pub subscriber: String,
    /// Empty means all.
    pub topics: Vec<Vec<u8>>,
    pub former: Option<FormerTopics>,
}

/// Has a broker delete what the subscribers of an earlier queue recorded about its messages, before they are adopted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForgetWaiting {
    pub queue: String,
    pub uid: Uuid,
}

/// Counts the unfinished messages that a subscriber would skip with this filter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Narrowing {
    pub queue: String,
    pub subscriber: String,
    pub topics: Vec<Vec<u8>>,
    pub topic_prefixes: BTreeSet<Vec<u8>>,
    pub headers: BTreeMap<String, Vec<u8>>,
}

/// The unfinished messages that a command skips.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Skipped {
    pub messages: u64,
    pub is_estimate: bool,
    /// For each partition that may have some, the timestamp and sequence number from which a replay delivers them.
    pub starts: BTreeMap<i16, (i64, i16)>,
    /// Partitions that are not in `starts` may have some too.
    pub omits_partitions: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadAttempts {
    pub queue: String,
    pub subscriber: String,
    pub filter: AttemptFilter,
    pub limit: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadDelayed {
    pub queue: String,
    pub handle: String,
    pub limit: usize,
    /// How many of its messages to leave out.
    pub skip: usize,
}

/// Acts on the put that has a name in one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NameVisit {
    pub queue: String,
    pub partition: i16,
    /// The partition count by which the partition was chosen.
    pub among: i16,
    pub name: String,
    pub key: Vec<u8>,
    pub action: NameAction,
}

/// The first messages of a delayed put.
#[derive(Debug, Serialize, Deserialize)]
pub struct DelayedMessages {
    /// Their stored form, in base64.
    pub stored: String,
    pub more: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadEvidence {
    pub queue: String,
    pub subscriber: String,
}

/// Tokens of a subscriber's rate limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BorrowTokens {
    pub queue: String,
    pub subscriber: String,
    pub missing: Amounts,
}

/// The last hour of a subscriber, a queue or, with neither, all queues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadHistory {
    pub queue: Option<String>,
    pub subscriber: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The end of the interval. All brokers use the same multiples of its length.
    pub time_ms: i64,
    pub point: Point,
}

/// The last hour of those tasks of a subscriber that were not idle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadTaskHistory {
    pub queue: String,
    pub subscriber: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TaskSamples {
    /// `None` for the sum of the tasks without a row.
    pub topic: Option<Vec<u8>>,
    pub samples: Vec<Sample>,
}

/// Messages per second, failed calls per second, and unconsumed messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Point {
    pub published: f32,
    pub delivered: f32,
    pub failed: f32,
    pub lag: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadJobs {
    pub queue: String,
    pub subscriber: String,
    pub limit: usize,
    #[serde(flatten)]
    pub selector: JobSelector,
    /// Also count the jobs, and list those that are queued.
    pub with_backlog: bool,
}

/// One broker's part of `skipJobs` or `resumeJobs`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CommandJobs {
    pub queue: String,
    pub subscriber: String,
    pub selector: JobSelector,
    pub command: JobCommand,
    pub partitions: Vec<i16>,
    /// For [`JobCommand::CancelAgain`]: where the delayed puts begin that came after the command's first call.
    #[serde(default)]
    pub later_puts: Sequences,
}

impl CommandJobs {
    pub fn of_key(command: JobCommand, OwnedKey { queue, subscriber, key, partitions }: OwnedKey) -> Self {
        let selector = JobSelector::new(None, Some(key));
        Self { queue, subscriber, selector, command, partitions, later_puts: Sequences::new() }
    }
}

/// By partition, a sequence number in the handles of delayed puts.
pub type Sequences = BTreeMap<i16, u64>;

/// Asks for the sequence number that the next delayed put gets in each of a broker's partitions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadNextSequences {
    pub queue: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobCommand {
    Count,
    Skip,
    /// Skips them, and interrupts those that are running.
    Interrupt {
        is_dry_run: bool,
    },
    Resume,
    CountWaiting,
    Cancel,
    /// Cancels the delayed jobs that were released before a search had reached them, without counting them.
    CancelAgain,
}

/// The result of a [`JobCommand`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Affected {
    /// The jobs that were counted or skipped, or the waits that were ended.
    pub count: u64,
    /// How many of these jobs were interrupted.
    #[serde(default)]
    pub running: u64,
    /// How many of these jobs are not stored as dead letters yet.
    pub remaining: u64,
    pub is_lower_bound: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DelayedSearch {
    pub queue: String,
    pub selector: JobSelector,
    pub only_schedules: bool,
    /// A handle, or empty to start with the first put.
    pub after: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CancelOwnedPuts {
    pub queue: String,
    pub partition: i16,
    pub handles: Vec<String>,
}

/// The lag in each partition of one subscriber, or of all together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadLag {
    pub queue: String,
    pub subscriber: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct PartitionLag {
    pub messages: u64,
    pub is_estimate: bool,
    /// The age of the oldest unconsumed message.
    pub age_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadOutlines {
    pub queue: String,
}

/// What decides a subscriber's place in a list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Outline {
    /// `None` if it is active.
    pub state: Option<String>,
    pub lag: u64,
    pub age_ms: u64,
    /// The lag leaves out some partitions.
    pub is_partial: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shown {
    pub queue: String,
    pub subscribers: BTreeSet<String>,
}

/// Asks whether a subscriber that seems to be failing is so in the other broker's partitions too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadSighting {
    pub queue: String,
    pub subscriber: String,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Sighting {
    /// The time since a message was last accepted.
    pub accepted_ago: Option<Duration>,
    /// Nothing reads this or `partitions`, but 0.1.6 cannot parse an answer without them.
    #[serde(skip_deserializing)]
    has_waiting: bool,
    #[serde(skip_deserializing)]
    partitions: usize,
}

impl Sighting {
    pub const fn new(accepted_ago: Option<Duration>) -> Self {
        Self { accepted_ago, has_waiting: true, partitions: 0 }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadTrends {}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadUsage {}

#[derive(Debug, Serialize, Deserialize)]
pub struct Usage {
    pub broker: String,
    /// The size and the free space of the data directory's file system.
    pub disk: Option<(u64, u64)>,
    pub resident_bytes: Option<u64>,
    pub memory_limit: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Search {
    pub queue: String,
    pub spans: Vec<Span>,
    pub topics: Vec<Vec<u8>>,
    pub topic_prefixes: BTreeSet<Vec<u8>>,
    pub headers: BTreeMap<String, Vec<u8>>,
    pub key: Option<Vec<u8>>,
    pub contains: Option<String>,
    pub limit: usize,
    pub newest_first: bool,
}

/// The ids `from..to` of one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Span {
    pub partition: i16,
    #[serde(with = "IdFields")]
    pub from: MessageId,
    #[serde(with = "IdFields")]
    pub to: MessageId,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "MessageId")]
pub struct IdFields {
    pub timestamp: i64,
    pub sequence: i16,
}

/// One broker's part of `interruptKey`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InterruptOwnedKey {
    #[serde(flatten)]
    pub part: OwnedKey,
    pub is_dry_run: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Interrupted {
    pub messages: u64,
    pub running: u64,
    pub remaining: u64,
}

/// How 0.1.6 asks for one broker's part of `skipKey`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SkipOwnedKey(pub InterruptOwnedKey);

/// How 0.1.6 asks for one broker's part of `resumeKey`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ResumeOwnedKey(pub OwnedKey);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OwnedKey {
    pub queue: String,
    pub subscriber: String,
    pub key: Vec<u8>,
    pub partitions: Vec<i16>,
}

/// Asks how many waits a `resume` would end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CountWaits {
    pub queue: String,
    pub subscriber: String,
}

/// One broker's part of a seek.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeekPart {
    pub queue: String,
    pub subscriber: String,
    pub position: String,
    pub partitions: Vec<i16>,
    pub keep_waiting: bool,
}
