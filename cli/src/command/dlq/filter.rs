//! The flags that select dead letters by time, topic, key and error.

use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use hqueue::{DeadLetter, KEY_HEADER, Position};

use crate::command::selector::SelectorFlags;
use crate::failure::Failure;

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct LetterFilter {
    /// Select messages that were dead-lettered at or after this time, such as -2h or 2026-01-31T09:00:00Z.
    #[arg(long, aliases = ["from", "since"], value_name = "TIME", allow_hyphen_values = true, conflicts_with = "ids")]
    start: Option<Position>,
    /// Select messages that were dead-lettered before this time.
    #[arg(long, aliases = ["to", "until"], value_name = "TIME", allow_hyphen_values = true, conflicts_with = "ids")]
    stop: Option<Position>,
    #[command(flatten)]
    selector: SelectorFlags,
    /// Select dead letters whose last error contains this text. Letter case matters.
    #[arg(long, value_name = "TEXT", conflicts_with = "ids")]
    error: Option<String>,
}

impl LetterFilter {
    pub(super) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Validates the flags, and resolves relative times.
    pub(super) fn matcher(&self) -> Result<impl Fn(&DeadLetter) -> bool, Failure> {
        if self.error.as_ref().is_some_and(|text| text.trim().is_empty()) {
            return Err(Failure::usage("--error is empty, which would select every dead letter"));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX);
        let time = |position| match position {
            Position::Id(_) => Err(Failure::usage("--start and --stop take the time of dead-lettering, not a message id")),
            Position::Latest => Ok(i64::MAX),
            _ => Ok(position.resolve(now, None).timestamp),
        };
        let period = time(self.start.unwrap_or(Position::Earliest))?..time(self.stop.unwrap_or(Position::Latest))?;
        if period.is_empty() {
            return Err(Failure::usage("--start must be before --stop"));
        }
        let selector = self.selector.read();
        // An empty key is taken literally here, so that a script with an unset variable does not drop all letters without a key.
        let has_empty_key = selector.key.as_ref().is_some_and(Vec::is_empty);
        Ok(move |letter: &DeadLetter| {
            let key = letter.message.headers.iter().find(|(name, _)| name == KEY_HEADER).map(|(_, key)| &**key);
            period.contains(&letter.since_ms)
                && selector.matches(&letter.message.topic, key)
                && (!has_empty_key || key.is_some_and(<[u8]>::is_empty))
                && self.error.as_ref().is_none_or(|text| letter.last_error.contains(text))
        })
    }
}
