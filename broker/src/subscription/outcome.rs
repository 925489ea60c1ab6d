//! The meaning of a `consumeMessages` result.

use hqueue_protocol::endpoint::CallError;

use super::delivery::Reply;

/// How many redriven dead letters were consumed, counted from the first.
pub type Redelivered = Result<u32, Unaccepted>;

/// Why no redriven dead letter was consumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unaccepted {
    /// The subscriber failed on them.
    Failed(String),
    /// Nothing can be delivered at the moment.
    Untried(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The first N messages, at least one, were consumed.
    Consumed(u32),
    /// The endpoint replied with a failure.
    Failed(String),
    /// The endpoint permanently rejected the first message.
    Refused,
    /// The endpoint asked to be called again later.
    Busy,
    /// It is unknown what was consumed. `smaller`: the size of the batch may be the cause.
    NoAnswer { reason: String, silence: Silence, smaller: bool },
}

/// Why a call got no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// The request did not reach the handler.
    Unsent,
    TimedOut,
    /// The connection was closed.
    Broken,
}

impl Outcome {
    pub(super) fn of_value(value: i32, sent: u32) -> Self {
        match (value, u32::try_from(value)) {
            (0, _) => Self::Consumed(sent),
            (-1, _) => Self::Failed("the subscriber returned -1 (failed)".to_owned()),
            (-2, _) => Self::Busy,
            (-3, _) => Self::Refused,
            (_, Ok(consumed)) if consumed <= sent => Self::Consumed(consumed),
            _ => Self::Failed(format!("the subscriber returned {value} for {sent} messages")),
        }
    }

    pub(super) fn of_error(error: &CallError, reason: String) -> Self {
        if error.is_answer() {
            Self::Failed(reason)
        } else if error.is_connect() {
            Self::unsent(reason)
        } else if error.is_timeout() {
            Self::NoAnswer { reason, silence: Silence::TimedOut, smaller: true }
        } else {
            Self::NoAnswer { reason, silence: Silence::Broken, smaller: error.may_be_too_large() }
        }
    }

    pub(super) const fn unsent(reason: String) -> Self {
        Self::NoAnswer { reason, silence: Silence::Unsent, smaller: false }
    }

    pub(super) fn error(&self) -> Option<&str> {
        match self {
            Self::Consumed(_) | Self::Busy => None,
            Self::Refused => Some("the subscriber permanently rejected it (-3)"),
            Self::Failed(reason) | Self::NoAnswer { reason, .. } => Some(reason),
        }
    }

    pub(super) const fn reply(&self, sent: u32, is_attempt: bool, is_outage: bool) -> Reply {
        match *self {
            Self::Consumed(consumed) if consumed < sent => Reply::First(consumed),
            Self::Consumed(_) => Reply::All,
            Self::Busy => Reply::Busy,
            Self::Refused => Reply::Rejected,
            Self::Failed(_) => Reply::Failed { unanswered: false, is_outage },
            Self::NoAnswer { .. } if is_attempt => Reply::Failed { unanswered: true, is_outage },
            Self::NoAnswer { .. } => Reply::Inconclusive,
        }
    }

    pub(super) fn redelivered(&self) -> Redelivered {
        match self {
            Self::Consumed(consumed) => Ok(*consumed),
            Self::Busy => Err(Unaccepted::Untried("the subscriber is busy (-2)".to_owned())),
            Self::NoAnswer { reason, silence: Silence::Unsent, .. } => Err(Unaccepted::Untried(reason.clone())),
            _ => Err(Unaccepted::Failed(self.error().unwrap_or_default().to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_mean_what_the_contract_says() {
        assert_eq!(Outcome::of_value(0, 10), Outcome::Consumed(10));
        assert_eq!(Outcome::of_value(10, 10), Outcome::Consumed(10));
        assert_eq!(Outcome::of_value(3, 10), Outcome::Consumed(3));
        assert_eq!(Outcome::of_value(-2, 10), Outcome::Busy);
        assert_eq!(Outcome::of_value(-3, 10), Outcome::Refused);
        for odd in [-1, -4, 11, i32::MAX, i32::MIN] {
            assert!(matches!(Outcome::of_value(odd, 10), Outcome::Failed(_)), "{odd}");
        }
    }

    #[test]
    fn a_failed_connect_sent_nothing() {
        let error = CallError::Connect { address: "a:1".into(), reason: "refused".into() };
        assert_eq!(Outcome::of_error(&error, String::new()), Outcome::unsent(String::new()));
    }
}
