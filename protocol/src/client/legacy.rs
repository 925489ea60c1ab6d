//! Recognizes errors of older brokers, which send no reason. Their wording is fixed; no other code may depend on an error's text.

use super::ClientError;
use crate::generated::{HQueueError, TErrorCode, TErrorReason};

/// The code, and the end of the message.
const RELEASED: [(TErrorCode, &str, TErrorReason); 4] = [
    (TErrorCode::OFFLINE, "is offline: the broker that was asked does not hold it", TErrorReason::NOT_OWNER),
    (TErrorCode::OFFLINE, "is offline: this broker owns it, but is cut off from ZooKeeper", TErrorReason::NO_SESSION),
    (TErrorCode::BUSY, "previous batch is not stored; send that one first", TErrorReason::EARLIER_FAILED),
    (TErrorCode::WRONG_STATE, "does not support idempotent or delayed puts; upgrade that broker", TErrorReason::OWNER_TOO_OLD),
];

impl HQueueError {
    /// The error's reason, also if it comes from a broker that is too old to state one.
    #[must_use]
    pub fn typed_reason(&self) -> Option<TErrorReason> {
        let message = self.message.as_deref().unwrap_or_default();
        let released = || RELEASED.iter().find(|(code, end, _)| self.code == Some(code.0) && message.ends_with(end));
        self.reason.map(TErrorReason).or_else(|| released().map(|(_, _, reason)| *reason))
    }
}

impl ClientError {
    /// Whether the broker is too old for the method, and has therefore done nothing.
    #[must_use]
    pub fn is_unknown_method(&self) -> bool {
        matches!(self, Self::Exception { reason, .. } if reason.contains("there is no method "))
    }

    /// Whether the request had a filter, and the broker is too old for filters.
    #[doc(hidden)]
    #[must_use]
    pub fn lacks_filters(&self) -> bool {
        self.is_unknown_method() && matches!(self, Self::Exception { reason, .. } if reason.contains(crate::rpc::FILTERED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stated_reason_wins_over_the_text() {
        let text = "partition 3 of queue q is offline: the broker that was asked does not hold it";
        let reason = |code: TErrorCode, stated: Option<i32>| HQueueError::new(code.0, text.to_owned(), stated).typed_reason();
        assert_eq!(reason(TErrorCode::OFFLINE, None), Some(TErrorReason::NOT_OWNER));
        assert_eq!(reason(TErrorCode::OFFLINE, Some(2)), Some(TErrorReason::NO_SESSION));
        assert_eq!(reason(TErrorCode::INVALID, None), None);
    }
}
