//! A call that has ended.

use std::ops::RangeInclusive;
use std::sync::Arc;

use hqueue_delivery::IdRanges;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::start_and_end;

use super::attempt::{Attempt, AttemptOutcome};
use super::standing::InFlightCall;
use crate::subscription::outcome::{AcceptedRequest, BrokenRequest, Exchange, Outcome};
use crate::time::Moment;

/// A long error keeps this many bytes of its start, and its end.
const MAX_REASON: usize = 300;
const CUT_OFF_ERROR: &str = "the worker stopped before the job had finished; this does not count as an attempt";
const INTERRUPTED_ERROR: &str = "interrupted by an operator";
const BROKEN_ERROR: &str =
    "a reused connection broke before the response, so the request was repeated at once; it may have arrived";

#[derive(Clone, Debug)]
pub struct Call {
    /// Exactly the messages that the result applies to, as runs of consecutive ids. Empty if they are not known.
    pub ids: IdRanges,
    /// The call was made before this broker took the partition over, and only its result is known.
    pub is_reported: bool,
    pub first: MessageId,
    pub last: MessageId,
    /// Ids between `first` and `last` that belonged to other calls.
    pub gaps: Vec<RangeInclusive<MessageId>>,
    /// Its messages up to this id were consumed.
    pub consumed_to: Option<MessageId>,
    /// Its worker has confirmed that the consumed jobs up to this id have succeeded.
    pub succeeded_to: Option<MessageId>,
    pub endpoint: Arc<str>,
    /// Which attempt it was. A call that did not count repeats the previous number.
    pub attempt: u32,
    pub result: CallResult,
    /// It carried dead letters, or a message that was sent again.
    pub is_redelivery: bool,
    /// Set if the call is listed as an attempt.
    pub details: Option<Details>,
    /// The stack trace of a failure. The log of recent calls does not keep it.
    pub trace: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Details {
    pub outcome: AttemptOutcome,
    /// How many messages the outcome applies to, counted from the first.
    pub(super) messages: u32,
    /// The attempt number that the endpoint was told.
    pub(super) number: u32,
    pub(super) began: Moment,
    pub status: Option<u16>,
    pub(super) batch_id: Option<Box<str>>,
    pub(super) topic: Option<Box<str>>,
}

impl Call {
    /// `ids` lists the call's messages, unless all were consumed.
    pub fn ended(call: InFlightCall, outcome: &Outcome, is_attempt: bool, ids: &[MessageId], exchange: Exchange) -> Self {
        let InFlightCall { first, last, gaps, endpoint, attempts, is_redelivery, messages, began } = call;
        let consumed_to = match outcome {
            Outcome::Consumed(count) => Some(ids.get(*count as usize - 1).copied().unwrap_or(last)),
            _ => None,
        };
        let (messages, began, status) = match (outcome, exchange.single_began) {
            (Outcome::Consumed(count), _) => (*count, began, exchange.success_status),
            (_, Some(began)) => (1, began, exchange.error_status),
            (Outcome::Rejected(_) | Outcome::Deferred { .. }, None) => (1, began, exchange.error_status),
            (_, None) => (messages, began, exchange.error_status),
        };
        let failure = exchange.acknowledged_error.filter(|_| consumed_to.is_some()).map(|error| Outcome::Failed(error.into()));
        let outcome = failure.as_ref().unwrap_or(outcome);
        let number = attempts.saturating_add(1);
        let batch_id = exchange.batch_id;
        let topic = exchange.topic;
        let trace = exchange.trace.map(String::from);
        let (listed, result) = match (exchange.is_cut_off, outcome) {
            (_, Outcome::GivenBack) if exchange.is_interrupted => {
                (Some(AttemptOutcome::Busy), CallResult::NoAnswer(INTERRUPTED_ERROR.into()))
            }
            (true, Outcome::GivenBack) => (Some(AttemptOutcome::Busy), CallResult::NoAnswer(CUT_OFF_ERROR.into())),
            (true, Outcome::Unsent(_)) => (Some(AttemptOutcome::Busy), CallResult::of(outcome)),
            _ => (AttemptOutcome::of(outcome), CallResult::of(outcome)),
        };
        let details = listed.map(|outcome| Details { outcome, messages, number, began, status, batch_id, topic });
        let attempt = attempts.saturating_add(is_attempt.into());
        Self {
            ids: IdRanges::new(),
            is_reported: false,
            first,
            last,
            gaps,
            consumed_to,
            succeeded_to: exchange.succeeded_to.min(consumed_to).filter(|to| *to >= first),
            endpoint,
            attempt,
            result,
            is_redelivery,
            details,
            trace,
        }
    }

    /// One request of this call, as its endpoint has seen it.
    pub fn part(&self, request: AcceptedRequest) -> Self {
        let AcceptedRequest { id, began, status, .. } = request;
        // The earlier attempts were those of the first message.
        let attempts = if id == self.first { self.attempt.saturating_sub(1) } else { 0 };
        let flight = InFlightCall {
            first: id,
            last: id,
            gaps: Vec::new(),
            messages: 1,
            endpoint: Arc::clone(&self.endpoint),
            began,
            attempts,
            is_redelivery: self.is_redelivery,
        };
        let exchange = Exchange { success_status: Some(status), ..Exchange::default() };
        Self { ids: [id..=id].into(), ..Self::ended(flight, &Outcome::Consumed(1), true, &[], exchange) }
    }

    /// A request of this call that was repeated. It is listed as cut off, and does not count as an attempt.
    pub fn broken_part(&self, request: BrokenRequest) -> Self {
        let BrokenRequest { first, topic, messages, began, .. } = request;
        let is_batch = messages > 1;
        let own = self.details.as_ref().filter(|_| first == self.first);
        let flight = InFlightCall {
            first,
            last: if is_batch { self.last } else { first },
            gaps: if is_batch { self.gaps.clone() } else { Vec::new() },
            messages,
            endpoint: Arc::clone(&self.endpoint),
            began,
            attempts: own.map_or(0, |details| details.number.saturating_sub(1)),
            is_redelivery: self.is_redelivery,
        };
        let batch_id = own.and_then(|details| details.batch_id.clone());
        let exchange = Exchange { batch_id, topic, is_cut_off: true, ..Exchange::default() };
        let outcome = Outcome::Unsent(format!("{}: {BROKEN_ERROR}", self.endpoint));
        let ids = if is_batch { self.ids.clone() } else { [first..=first].into() };
        Self { ids, ..Self::ended(flight, &outcome, false, &[], exchange) }
    }

    /// A call of which only the failed attempt is left.
    pub fn from_failure(attempt: Attempt) -> Self {
        let details = Details {
            outcome: attempt.outcome,
            messages: attempt.messages,
            number: attempt.number,
            began: Moment(attempt.ended_ms.saturating_sub(attempt.duration_ms.into())),
            status: attempt.status,
            batch_id: attempt.batch_id.map(Box::from),
            topic: attempt.topic.map(Box::from),
        };
        let result = match attempt.outcome {
            AttemptOutcome::Busy => CallResult::Busy(attempt.error.map(Box::from)),
            AttemptOutcome::Rejected => CallResult::Refused(attempt.error.unwrap_or_default().into()),
            _ => CallResult::Failed(attempt.error.unwrap_or_default().into()),
        };
        Self {
            ids: IdRanges::new(),
            is_reported: false,
            first: attempt.first.into(),
            last: attempt.last.into(),
            gaps: attempt.gaps.into_iter().map(|(from, to)| from.into()..=to.into()).collect(),
            consumed_to: None,
            succeeded_to: None,
            endpoint: attempt.endpoint.into(),
            attempt: attempt.number.saturating_sub((attempt.outcome == AttemptOutcome::Busy).into()),
            result,
            is_redelivery: attempt.is_redelivery,
            details: Some(details),
            trace: attempt.trace,
        }
    }

    /// Whether the result applies to this message. Returns `None` if only the call's range is known.
    pub fn applies_to(&self, id: MessageId) -> Option<bool> {
        (!self.ids.is_empty()).then(|| self.ids.iter().any(|run| run.contains(&id)))
    }

    /// The error of a job that has failed, but that its worker has consumed all the same.
    pub fn acknowledged_error(&self) -> Option<&str> {
        self.consumed_to.and(self.result.error())
    }

    /// Whether `attempts` lists it among the successes.
    pub(super) const fn is_delivered(&self) -> bool {
        matches!(self.result, CallResult::Consumed)
    }

    /// Whether the consumer has asked to be called again, or has not started the messages.
    pub fn is_busy(&self) -> bool {
        self.details
            .as_ref()
            .map_or(matches!(self.result, CallResult::Busy(_)), |details| details.outcome == AttemptOutcome::Busy)
    }

    /// Whether it got no answer and left its messages as they were: its worker has left while it was running, an operator has
    /// interrupted it, it was a further try to connect to a webhook, or its reused connection broke. Such a call is not an attempt.
    ///
    /// It is stored as a busy call without an answer.
    pub fn is_cut_off(&self) -> bool {
        self.is_busy() && matches!(self.result, CallResult::NoAnswer(_))
    }

    /// Returns `None` unless `attempts` lists it.
    pub fn outcome_name(&self) -> Option<&'static str> {
        self.details.as_ref().map(|details| details.outcome.listed_name(self.is_cut_off()))
    }

    pub fn began(&self) -> Option<Moment> {
        self.details.as_ref().filter(|_| !self.is_reported).map(|details| details.began)
    }

    /// A worker stops at the first job that fails, so that error says nothing about the later jobs of its call.
    pub(super) fn leave_out_untried(&mut self) {
        if let Some(details) = &mut self.details
            && matches!(self.result, CallResult::Failed(_))
            && *self.ids == [self.first..=self.first]
        {
            details.messages = 1;
            self.last = self.first;
            self.gaps = Vec::new();
        }
    }

    pub(super) fn to_attempt(&self, partition: i16, ended: Moment) -> Option<Attempt> {
        let details = self.details.as_ref()?;
        let last = self.consumed_to.unwrap_or(if details.messages == 1 { self.first } else { self.last });
        let gaps = self.gaps.iter().filter(|gap| *gap.start() < last);
        Some(Attempt {
            ended_ms: ended.0,
            duration_ms: ended.0.saturating_sub(details.began.0).max(0).try_into().unwrap_or(u32::MAX),
            partition,
            first: self.first.into(),
            last: last.into(),
            gaps: gaps.map(|gap| ((*gap.start()).into(), (*gap.end()).into())).collect(),
            messages: details.messages,
            number: details.number,
            endpoint: self.endpoint.to_string(),
            outcome: details.outcome,
            status: details.status,
            error: self.result.error().map(str::to_owned),
            batch_id: details.batch_id.as_deref().map(str::to_owned),
            is_redelivery: self.is_redelivery,
            topic: details.topic.as_deref().map(str::to_owned),
            found: None,
            trace: self.trace.clone(),
            is_cut_off: self.is_cut_off(),
            ends_search: false,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResult {
    Consumed,
    /// With the reason that the subscriber gave.
    Busy(Option<Box<str>>),
    Refused(Box<str>),
    Failed(Box<str>),
    /// The handler did not reply, though a proxy may have.
    NoAnswer(Box<str>),
}

impl CallResult {
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Consumed => None,
            Self::Busy(reason) => reason.as_deref(),
            Self::Refused(error) | Self::Failed(error) | Self::NoAnswer(error) => Some(error),
        }
    }

    pub(super) fn set_error(&mut self, text: Option<String>) {
        if let (Self::Busy(Some(error)) | Self::Refused(error) | Self::Failed(error) | Self::NoAnswer(error), Some(text)) =
            (self, text)
        {
            *error = text.into();
        }
    }

    #[must_use]
    pub fn of(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Consumed(_) => Self::Consumed,
            Outcome::Busy { .. } | Outcome::Deferred { .. } | Outcome::Gone(_) | Outcome::GivenBack | Outcome::Moved => {
                Self::Busy(outcome.error().map(short))
            }
            Outcome::Rejected(reason) => Self::Refused(short(reason)),
            Outcome::Failed(reason) | Outcome::TooLarge(reason) => Self::Failed(short(reason)),
            Outcome::Doubtful { reason, .. } | Outcome::Overrun(reason) | Outcome::Lost(reason) | Outcome::Unsent(reason) => {
                Self::NoAnswer(short(reason))
            }
        }
    }
}

pub(super) fn short(reason: &str) -> Box<str> {
    start_and_end(reason, MAX_REASON).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reasons_are_cut_between_characters() {
        let reason = "é".repeat(MAX_REASON);
        let CallResult::Failed(kept) = CallResult::of(&Outcome::Failed(reason)) else { panic!("it failed") };
        assert_eq!(*kept, format!("{}…{}", "é".repeat(150), "é".repeat(75)));
        assert_eq!(CallResult::of(&Outcome::Consumed(3)), CallResult::Consumed);
    }
}
