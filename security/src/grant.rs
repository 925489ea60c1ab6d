//! Grants: `ACTION:QUEUE-GLOB[:SUBSCRIBER-GLOB]`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use wildmatch::WildMatch;

const DEAD_LETTER_SUFFIX: &str = ".dlq";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Monitor,
    Produce,
    Consume,
    /// To monitor, and to cancel, retry, pause and unpause jobs.
    Operate,
    Admin,
}

impl Action {
    const ALL: [Self; 5] = [Self::Monitor, Self::Produce, Self::Consume, Self::Operate, Self::Admin];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Produce => "produce",
            Self::Consume => "consume",
            Self::Operate => "operate",
            Self::Admin => "admin",
        }
    }

    fn includes(self, other: Self) -> bool {
        self == other || matches!((self, other), (Self::Admin, _) | (Self::Consume | Self::Operate, Self::Monitor))
    }
}

/// Permission for one action on the queues that match a glob.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Grant {
    action: Action,
    queues: WildMatch,
    /// The glob ends in `.dlq`, so it selects dead-letter queues without their source queues.
    dead_letters_only: bool,
    subscribers: Option<WildMatch>,
}

impl Grant {
    pub(crate) fn superuser() -> Self {
        Self { action: Action::Admin, queues: WildMatch::new("*"), dead_letters_only: false, subscribers: None }
    }

    /// `subscriber` is the name that the request acts as, if any.
    pub(crate) fn allows(&self, action: Action, queue: &str, subscriber: Option<&str>) -> bool {
        let queue = queue.strip_suffix(DEAD_LETTER_SUFFIX).filter(|_| !self.dead_letters_only).unwrap_or(queue);
        self.action.includes(action)
            && self.queues.matches(queue)
            && self.subscribers.as_ref().zip(subscriber).is_none_or(|(glob, name)| glob.matches(name))
    }

    pub(crate) fn allows_everywhere(&self, action: Action) -> bool {
        self.action.includes(action) && self.queues.pattern_chars() == ['*']
    }
}

impl FromStr for Grant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (action, queues, subscribers) = match text.split(':').map(str::trim).collect::<Vec<_>>()[..] {
            _ if text.contains(',') => return Err("a grant has one action and one queue glob; give several grants".to_owned()),
            [action, queues] => (action, queues, None),
            [action, queues, subscribers] => (action, queues, Some(subscribers)),
            _ => return Err("expected ACTION:QUEUE-GLOB, such as produce:orders or monitor:*".to_owned()),
        };
        let action = Action::ALL
            .into_iter()
            .find(|known| known.name().eq_ignore_ascii_case(action))
            .ok_or_else(|| format!("unknown action {action:?}: expected monitor, produce, consume, operate or admin"))?;
        if subscribers.is_some() && action != Action::Consume {
            return Err("only consume can be limited to subscriber names".to_owned());
        }
        let dead_letters_only = queues.ends_with(DEAD_LETTER_SUFFIX);
        Ok(Self { action, queues: glob(queues)?, dead_letters_only, subscribers: subscribers.map(glob).transpose()? })
    }
}

fn glob(text: &str) -> Result<WildMatch, String> {
    if text.is_empty() || text.starts_with('.') || !text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-*?".contains(c)) {
        return Err(format!("invalid glob {text:?}: expected a name, with * for any characters and ? for one"));
    }
    Ok(WildMatch::new(text))
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.action.name(), self.queues)?;
        self.subscribers.iter().try_for_each(|glob| write!(f, ":{glob}"))
    }
}

impl TryFrom<String> for Grant {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Grant> for String {
    fn from(grant: Grant) -> Self {
        grant.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(text: &str) -> Grant {
        text.parse().unwrap()
    }

    #[test]
    fn a_dead_letter_queue_follows_its_queue() {
        for (glob, queue, expected) in [
            ("orders", "orders", true),
            ("orders", "orders.dlq", true),
            ("orders", "orders2", false),
            ("orders", "Orders", false),
            ("orders.*", "orders.eu.dlq", true),
            ("orders.*", "orders.dlq", false),
            ("*q", "payroll.dlq", false),
            ("*.dlq", "orders.dlq", true),
            ("*.dlq", "orders", false),
        ] {
            assert_eq!(grant(&format!("consume:{glob}")).allows(Action::Consume, queue, None), expected, "{glob} {queue}");
        }
    }

    #[test]
    fn only_the_star_covers_the_cluster() {
        let covers = |text| grant(text).allows_everywhere(Action::Admin);
        assert_eq!(["admin:*", "admin:?", "admin:a*", "consume:*"].map(covers), [true, false, false, false]);
    }

    #[test]
    fn grants_are_normalized_or_rejected() {
        assert_eq!(grant(" Consume: orders-* :mail?").to_string(), "consume:orders-*:mail?");
        for text in ["", "admin", "admin:", "read:q", "produce:q:s", "consume:q:", "produce:a,b", "produce:.*", "admin:[a]"] {
            assert!(text.parse::<Grant>().is_err(), "{text}");
        }
    }
}
