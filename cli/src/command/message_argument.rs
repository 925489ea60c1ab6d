//! The arguments that name one message. Each takes a job id, and [`locate`] finds the message that has it.

use std::str::FromStr;

use hqueue::{Admin, BadPosition, MessageId, Placed, Position};
use hqueue_protocol::JobId;
use hqueue_protocol::text::escaped;

use crate::failure::Failure;
use crate::values;

const OR_JOB_ID: &str = "or a job id such as 0-1700000000000-12";
/// A date such as 2026-03-29 has the form of a job id, but none has a middle part as large as a time after 1973.
const LEAST_TIMESTAMP: i64 = 100_000_000_000;

/// A message id, which goes with `--partition`, or a job id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum IdOrJob {
    Id(MessageId),
    Job(JobId),
}

impl FromStr for IdOrJob {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(job) => Ok(Self::Job(job)),
            Err(_) => text.parse().map(Self::Id).map_err(|error| format!("{error}, {OR_JOB_ID}")),
        }
    }
}

impl IdOrJob {
    pub(super) fn in_partition(&self, partition: Option<i16>) -> Result<JobId, Failure> {
        match (self, partition) {
            (&Self::Id(id), Some(partition)) => Ok(JobId::Stored { partition, id }),
            (Self::Id(_), None) => Err(Failure::usage("a message id needs --partition, which a job id does not")),
            (Self::Job(job), Some(given)) if given != job.partition() => {
                Err(Failure::usage(format!("job {job} is in partition {}, but --partition is {given}", job.partition())))
            }
            (Self::Job(job), _) => Ok(job.clone()),
        }
    }
}

/// The first word of `PARTITION ID` or `JOB_ID`.
#[derive(Clone, Debug)]
pub(super) enum PartitionOrJob {
    Partition(i16),
    Job(JobId),
}

impl FromStr for PartitionOrJob {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(job) => Ok(Self::Job(job)),
            Err(_) => values::partition(text).map(Self::Partition).map_err(|error| format!("{error}, {OR_JOB_ID}")),
        }
    }
}

impl PartitionOrJob {
    pub(super) fn followed_by(&self, id: Option<MessageId>) -> Result<JobId, Failure> {
        match (self, id) {
            (&Self::Partition(partition), Some(id)) => Ok(JobId::Stored { partition, id }),
            (Self::Partition(_), None) => {
                Err(Failure::usage("ID is missing: a partition needs a message id after it, such as 1700000000000:0"))
            }
            (Self::Job(job), None) => Ok(job.clone()),
            (Self::Job(_), Some(_)) => Err(Failure::usage("a job id or a handle takes no message id after it")),
        }
    }
}

/// A position, or a job id that stands for the position of its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PositionOrJob {
    Position(Position),
    Job(JobId),
}

impl FromStr for PositionOrJob {
    type Err = BadPosition;

    fn from_str(text: &str) -> Result<Self, BadPosition> {
        let is_date = |job: &JobId| matches!(job, JobId::Stored { id, .. } if id.timestamp < LEAST_TIMESTAMP);
        let job = text.parse().ok().filter(|job| !is_date(job));
        text.parse().map(Self::Position).or_else(|error| job.map(Self::Job).ok_or(error))
    }
}

impl PositionOrJob {
    /// If `partitions` is empty, which means all, a job narrows it to its own.
    pub(super) async fn resolve(&self, admin: &Admin, queue: &str, partitions: &mut Vec<i16>) -> Result<Position, Failure> {
        let job = match self {
            Self::Position(position) => return Ok(*position),
            Self::Job(job) => job,
        };
        if partitions.is_empty() {
            partitions.push(job.partition());
        }
        if !partitions.contains(&job.partition()) {
            return Err(Failure::usage(format!("job {job} is in partition {}, which is not selected", job.partition())));
        }
        Ok(Position::Id(locate(admin, queue, job).await?.id))
    }
}

/// Only a delayed job takes a call to the broker. It has no message until it is released.
pub(super) async fn locate(admin: &Admin, queue: &str, job: &JobId) -> Result<Placed, Failure> {
    if let JobId::Stored { partition, id } = *job {
        return Ok(Placed { partition, id });
    }
    let put = admin.explain_delayed(queue, &job.to_string(), None).await?;
    let missing = || Failure::failed(format!("job {job} has no message in queue {queue}: {}", escaped(put.text.as_bytes())));
    put.message.as_ref().map(|message| Placed { partition: message.partition, id: message.id }).ok_or_else(missing)
}
