//! The problems in a status.

use hqueue_protocol::generated::TProblem;
use serde::Serialize;

use crate::text::{escaped, job_id_of_text};

/// Something that an operator should know.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct StatusProblem {
    /// New kinds may be added.
    kind: String,
    /// `critical`, `warning` or `notice`. A notice does not fail `status --check`.
    severity: String,
    /// A sentence, which does not name the subscriber.
    text: String,
    /// The subject. Without a queue, it is a broker or the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscriber: Option<String>,
    /// Backslashes and unprintable bytes are escaped, also in the keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i16>,
    /// A message in that partition which shows the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<String>,
    /// Without a `consume` grant, each is `(hidden)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<String>>,
    /// The number of messages that wait because of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_time: Option<String>,
    /// The start of a webhook's response. It needs a `consume` grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    response_body: Option<String>,
    /// The job id of the message that `message_id` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    job_id: Option<String>,
}

impl From<TProblem> for StatusProblem {
    fn from(problem: TProblem) -> Self {
        Self {
            kind: problem.kind.unwrap_or_default(),
            severity: problem.severity.unwrap_or_default(),
            text: problem.text.unwrap_or_default(),
            broker: problem.broker,
            queue: problem.queue,
            subscriber: problem.subscriber,
            topic: problem.topic.map(|topic| escaped(&topic).into_owned()),
            endpoint: problem.endpoint,
            partition: problem.partition,
            job_id: job_id_of_text(problem.partition, problem.message_i_d.as_deref()),
            message_id: problem.message_i_d,
            keys: problem.keys.map(|keys| keys.iter().map(|key| escaped(key).into_owned()).collect()),
            backlog: problem.backlog,
            error: problem.error,
            error_time: problem.error_time,
            response_body: problem.response_body,
        }
    }
}
