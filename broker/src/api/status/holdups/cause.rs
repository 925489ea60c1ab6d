//! Why messages are held back.

use crate::subscription::SubscriptionState;

/// Every cause needs a row in the first table of `docs/alerts.md`, and a test that provokes it (`tests/e2e/holdups.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Held,
    Memory,
    Offline,
    PutsRejected,
    Delayed,
    Disabled,
    Paused,
    Waiting,
    Retrying,
    Failing,
    Blocked,
    Broken,
    KeysFailing,
    KeysWaiting,
}

impl Cause {
    /// The label in the metrics and in the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Memory => "memory",
            Self::Offline => "offline",
            Self::PutsRejected => "puts_rejected",
            Self::Delayed => "delayed",
            Self::Disabled => "disabled",
            Self::Paused => "paused",
            Self::Waiting => "waiting",
            Self::Retrying => "retrying",
            Self::Failing => "failing",
            Self::Blocked => "blocked",
            Self::Broken => "broken",
            Self::KeysFailing => "keys_failing",
            Self::KeysWaiting => "keys_waiting",
        }
    }

    /// What holds back the backlog of a subscriber in this state. `--hold-delivery` is reported once for the whole broker.
    pub(super) const fn of_state(state: SubscriptionState, is_queue_disabled: bool) -> Option<Self> {
        match state {
            SubscriptionState::Active | SubscriptionState::Held => None,
            SubscriptionState::Paused if is_queue_disabled => Some(Self::Disabled),
            SubscriptionState::Paused => Some(Self::Paused),
            SubscriptionState::Waiting => Some(Self::Waiting),
            SubscriptionState::Retrying => Some(Self::Retrying),
            SubscriptionState::Failing => Some(Self::Failing),
            SubscriptionState::Blocked => Some(Self::Blocked),
            SubscriptionState::Broken => Some(Self::Broken),
        }
    }
}
