//! The delivery status of one message. The IDL lists the states and reasons.

use hqueue_protocol::generated::{TCallDetails, TExplanation, TMessageID, TMessageStanding};
use serde::Serialize;

use crate::text::{id, list, name, rfc3339, text_or_base64};

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Explanation {
    queue: String,
    partition: i16,
    /// Empty for a delayed put that has not been released.
    id: String,
    state: String,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_base64: Option<String>,
    subscriptions: Vec<DeliveryStatus>,
    /// When a pending delayed put is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    deliver_at: Option<String>,
    /// The id that `job`, `cancel` and `retry` take.
    #[serde(skip_serializing_if = "Option::is_none")]
    job_id: Option<String>,
    /// The `state` of its `JobStatus`.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<String>,
    /// One word that says more about the outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome_reason: Option<String>,
}

impl From<TExplanation> for Explanation {
    fn from(message: TExplanation) -> Self {
        Self {
            queue: name(message.queue_name),
            partition: message.partition.unwrap_or_default(),
            id: id_text(message.id).unwrap_or_default(),
            state: message.state.unwrap_or_default(),
            text: message.text.unwrap_or_default(),
            topic: message.topic.as_deref().and_then(|topic| text_or_base64(topic).0).map(str::to_owned),
            topic_base64: message.topic.as_deref().and_then(|topic| text_or_base64(topic).1),
            subscriptions: list(message.subscriptions),
            deliver_at: message.deliver_at_ms.map(rfc3339),
            job_id: message.job_i_d,
            outcome: message.outcome,
            outcome_reason: message.outcome_reason,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeliveryStatus {
    name: String,
    state: String,
    /// Why the message is waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    /// The oldest message that it is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    behind: Option<String>,
    /// The number of messages that will be delivered before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    ahead: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_ms: Option<i64>,
    /// Its id in the dead-letter queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    letter: Option<String>,
    calls: Vec<Call>,
    /// The `state` of its `JobStatus` for this subscriber.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<String>,
    /// One word that says more about the outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome_reason: Option<String>,
}

impl From<TMessageStanding> for DeliveryStatus {
    fn from(status: TMessageStanding) -> Self {
        Self {
            name: name(status.subscriber),
            state: status.state.unwrap_or_default(),
            reason: status.reason,
            text: status.text.unwrap_or_default(),
            time: status.time,
            endpoint: status.endpoint,
            attempts: status.attempts,
            last_error: status.last_error,
            behind: id_text(status.behind),
            ahead: status.ahead,
            wait_ms: status.wait_ms,
            letter: id_text(status.letter_i_d),
            calls: list(status.calls),
            outcome: status.outcome,
            outcome_reason: status.outcome_reason,
        }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Call {
    time: String,
    endpoint: String,
    attempt: i32,
    result: String,
    /// The stack trace that the consumer sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<String>,
    /// How long the whole call took.
    #[serde(skip_serializing_if = "Option::is_none")]
    duration_ms: Option<i64>,
    /// `delivered`, `failed`, `rejected`, `busy` or `cut_off`
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<String>,
    /// The HTTP status, if a webhook responded.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<i32>,
}

impl From<TCallDetails> for Call {
    fn from(call: TCallDetails) -> Self {
        Self {
            time: call.time.unwrap_or_default(),
            endpoint: call.endpoint.unwrap_or_default(),
            attempt: call.attempt.unwrap_or_default(),
            result: call.result.unwrap_or_default(),
            trace: call.trace,
            duration_ms: call.duration_ms,
            outcome: call.outcome,
            status: call.status,
        }
    }
}

fn id_text(wire: Option<TMessageID>) -> Option<String> {
    wire.map(|wire| id(&wire).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explanation_has_its_documented_form() {
        let call = |attempt: i32| {
            TCallDetails::new(
                "2026-03-29T02:30:00.000Z".to_owned(),
                "a:1".to_owned(),
                attempt,
                "no".to_owned(),
                None,
                None,
                None,
                None,
            )
        };
        let status = TMessageStanding {
            subscriber: Some("s".into()),
            state: Some("waiting".into()),
            reason: Some("retrying".into()),
            text: Some("its batch\nhas failed".into()),
            behind: Some(TMessageID::new(5, 6)),
            ahead: Some(2),
            calls: Some(vec![call(1), call(2)]),
            ..crate::unset()
        };
        let explanation = TExplanation {
            job_i_d: None,
            outcome: None,
            outcome_reason: None,
            queue_name: Some("q".into()),
            partition: Some(3),
            id: Some(TMessageID::new(7, 8)),
            state: Some("stored".into()),
            text: Some("it is stored".into()),
            topic: Some(b"a\xff".to_vec()),
            subscriptions: Some(vec![status]),
            deliver_at_ms: None,
        };
        assert_eq!(
            serde_json::to_string(&Explanation::from(explanation)).unwrap(),
            "{\"queue\":\"q\",\"partition\":3,\"id\":\"7:8\",\"state\":\"stored\",\"text\":\"it is stored\",\"topic_base64\":\"Yf8=\",\
             \"subscriptions\":[{\"name\":\"s\",\"state\":\"waiting\",\"reason\":\"retrying\",\"text\":\"its batch\\nhas failed\",\
             \"behind\":\"5:6\",\"ahead\":2,\"calls\":[\
             {\"time\":\"2026-03-29T02:30:00.000Z\",\"endpoint\":\"a:1\",\"attempt\":1,\"result\":\"no\"},\
             {\"time\":\"2026-03-29T02:30:00.000Z\",\"endpoint\":\"a:1\",\"attempt\":2,\"result\":\"no\"}]}]}"
        );
    }
}
