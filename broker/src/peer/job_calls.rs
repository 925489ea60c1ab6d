//! The arguments and results of the calls between brokers that cancel, retry and list jobs. `calls` has their names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hqueue_json::JobSelector;
use hqueue_protocol::generated::TJobStatus;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::Arguments;
use serde::{Deserialize, Serialize};
use thrift::protocol::{TFieldIdentifier, TInputProtocol, TOutputProtocol, TType};

use super::calls::IdFields;
use super::json_call::JsonArgs;

/// Each id is a timestamp and a sequence number.
pub type IdsByPartition = BTreeMap<i16, Vec<(i64, i16)>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    Cancel,
    Retry,
}

/// `cancelJob` or `retryJob`, for the owner of the job's partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeOwnedJob {
    pub queue: String,
    pub subscriber: String,
    pub job_id: String,
    pub verb: Verb,
    pub denials: Denials,
}

/// Why the client may not change a job in some states. Only the broker that it has called knows its grants.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Denials {
    pub scheduled: Option<String>,
    pub due: Option<String>,
    pub retried: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedJob {
    pub is_applied: bool,
    #[serde(with = "StatusFields")]
    pub status: TJobStatus,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "TJobStatus")]
struct StatusFields {
    job_i_d: Option<String>,
    state: Option<String>,
    reason: Option<String>,
    attempts: Option<i32>,
    error: Option<String>,
    worker: Option<String>,
    started_at_ms: Option<i64>,
    finished_at_ms: Option<i64>,
    due_at_ms: Option<i64>,
    subscriber: Option<Vec<u8>>,
}

/// A command for the owner of a queue's dead letters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeLetters {
    pub queue: String,
    /// `None` is valid only with [`LetterChange::EndRetries`], and means all.
    pub subscriber: Option<String>,
    pub change: LetterChange,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LetterChange {
    /// A cancellation removes a letter of either kind. Its caller withdraws the job's offer itself.
    One {
        verb: Verb,
        partition: i16,
        #[serde(with = "IdFields")]
        id: MessageId,
    },
    /// Works for a few seconds, on the letters that are `left` from an earlier call or else on all.
    Selected { verb: Verb, selector: JobSelector, is_dry_run: bool, left: Option<LetterRange> },
    /// Makes ordinary letters of the pending ones.
    EndRetries,
}

/// The ids `from..to` in a dead-letter queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterRange {
    #[serde(with = "IdFields")]
    pub from: MessageId,
    #[serde(with = "IdFields")]
    pub to: MessageId,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ChangedLetters {
    pub count: u64,
    /// How many of them an operator had skipped.
    pub set_aside: u64,
    /// The letters of an earlier subscriber that a retry has selected, but not changed.
    #[serde(default)]
    pub left_out: u64,
    pub left: Option<LetterRange>,
}

/// Attempts of retries for the partitions of one broker. The answer has the progress of each of `stopped`, and then of each offer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OfferRetries {
    pub queue: String,
    pub subscriber: String,
    /// In ascending order of their partitions.
    pub offers: Vec<OfferedAttempt>,
    /// The message of the only offer, if that is too large to fit a request as text. It is sent in a field of its own.
    #[serde(skip)]
    pub large: Bytes,
    /// The jobs whose retries are about to be cancelled. Each is `Running` if it has succeeded or may still do so.
    #[serde(default)]
    pub stopped: IdsByPartition,
    /// The jobs whose retries have been cancelled, by partition.
    pub withdrawn: IdsByPartition,
    /// The jobs whose letters are about to be changed. The call fails unless their partitions have stored that they are dead.
    pub to_confirm: IdsByPartition,
}

impl Arguments for OfferRetries {
    fn write_fields(&self, out: &mut dyn TOutputProtocol) -> thrift::Result<()> {
        let question = serde_json::to_vec(self).map_err(std::io::Error::from)?;
        for (id, name, value) in [(1, "question", &*question), (2, "large", &*self.large)] {
            out.write_field_begin(&TFieldIdentifier::new(name, TType::String, id))?;
            out.write_bytes(value)?;
            out.write_field_end()?;
        }
        Ok(())
    }

    fn read(input: &mut dyn TInputProtocol) -> thrift::Result<Result<Self, &'static str>> {
        let Ok(JsonArgs(mut question)) = JsonArgs::<Self>::read(input)? else { return Ok(Err("question")) };
        if input.read_field_begin()?.field_type == TType::String {
            question.large = input.read_bytes()?.into();
        }
        Ok(Ok(question))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OfferedAttempt {
    pub partition: i16,
    #[serde(with = "IdFields")]
    pub id: MessageId,
    #[serde(with = "IdFields")]
    pub letter: MessageId,
    pub attempts: u32,
    pub waits: u32,
    #[serde(default)]
    pub crashes: u8,
    /// The message in its stored form. It is empty if this only renews an offer.
    #[serde(with = "base64_text")]
    pub stored: Bytes,
}

/// See `RetryProgress`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Attempted {
    Absent,
    Queued,
    Running,
    Accepted,
    Untried,
    Ended(AttemptEnding),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptEnding {
    pub error: String,
    pub trace: Option<String>,
    pub is_attempt: bool,
    /// `None` if the job is dead again.
    pub wait: Option<Duration>,
    /// The wait is that of the job's key, and the job has not been sent.
    #[serde(default)]
    pub is_key_waiting: bool,
    /// The workers that have been lost with the job so far.
    #[serde(default)]
    pub crashes: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListedState {
    Queued,
    Running,
    Retrying,
    Dead,
    Succeeded,
    Skipped,
}

/// The place of a job in a list. It rises along the list, in whichever direction that goes.
pub type Rank = i128;

/// Asks a broker for its next jobs that may be in a state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindCandidates {
    pub queue: String,
    pub subscriber: String,
    pub state: ListedState,
    pub selector: JobSelector,
    pub start: Rank,
    pub limit: usize,
    pub time: Duration,
    /// `None` asks for the dead letters instead.
    pub partitions: Option<Vec<i16>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Candidates {
    /// In no order.
    pub jobs: Vec<Candidate>,
    /// From this rank on, there may be others.
    pub end: Option<Rank>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Candidate {
    pub partition: i16,
    #[serde(with = "IdFields")]
    pub id: MessageId,
    pub job_id: String,
    pub task: Vec<u8>,
    pub key: Option<Vec<u8>>,
    pub arguments: Option<Vec<u8>>,
}

/// Asks which of a broker's messages were delayed. Each is a partition, a timestamp and a sequence number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindDelayedJobs {
    pub queue: String,
    pub messages: BTreeSet<(i16, i64, i16)>,
}

/// Such messages, each with its job id.
pub type JobIds = Vec<((i16, i64, i16), String)>;

mod base64_text {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
    }
}
