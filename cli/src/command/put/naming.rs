//! The flags that give a put a name or a schedule.

use std::time::Duration;

use clap::Args;
use hqueue::{IfPending, PublishOptions};
use hqueue_protocol::stored::Naming;
use hqueue_protocol::{duration, values};

use crate::stderr::warn;
use crate::values::cron_warning;

#[derive(Args, Debug)]
pub(super) struct NamingFlags {
    /// Name a delayed put, so that it can be replaced or cancelled.
    ///
    /// At most one put per key and name is pending, and a job's name belongs to its task. It needs --delay, --deliver-at, --cron or --every. All values form one put.
    #[arg(long, value_name = "NAME", value_parser = name, conflicts_with_all = ["partition", "idempotency_key", "retry_for"])]
    name: Option<String>,
    /// If the name is pending, replace that put or keep it.
    ///
    /// The default is replace, which moves or debounces a job. With keep, the first put stays.
    #[arg(long, value_name = "replace|keep", value_parser = values::keeps_pending, requires = "name", hide_short_help = true)]
    if_pending: Option<bool>,
    /// Repeat the named put on this schedule, such as '0 9 * * MON'.
    ///
    /// The fields are the minute, hour, day of the month, month and day of the week. Repeating the command keeps the next time.
    #[arg(long, value_name = "EXPRESSION", requires = "name", conflicts_with = "every")]
    cron: Option<String>,
    /// Evaluate --cron in this time zone, such as Europe/Berlin.
    ///
    /// Daylight saving time is followed. The default is UTC.
    #[arg(long, value_name = "ZONE", requires = "cron", hide_short_help = true)]
    time_zone: Option<String>,
    /// Repeat the named put at this interval, from 1s to 366d.
    ///
    /// It first comes due after one interval, or as --delay or --deliver-at says.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "name", hide_short_help = true)]
    pub(super) every: Option<Duration>,
}

impl NamingFlags {
    pub(super) const fn is_named(&self) -> bool {
        self.name.is_some()
    }

    pub(super) const fn is_schedule(&self) -> bool {
        self.cron.is_some() || self.every.is_some()
    }

    pub(super) fn add_to(&self, options: PublishOptions) -> PublishOptions {
        let Some(name) = &self.name else { return options };
        if name.trim() != name {
            warn("the whitespace around the name is part of it");
        }
        let mut options = options.name(name);
        if self.if_pending == Some(true) {
            options = options.if_pending(IfPending::Keep);
        }
        if let Some(expression) = &self.cron {
            if let Some(warning) = cron_warning(expression) {
                warn(warning);
            }
            options = options.cron(expression);
        }
        if let Some(zone) = &self.time_zone {
            options = options.time_zone(zone);
        }
        if let Some(interval) = self.every {
            options = options.every(interval);
        }
        options
    }
}

fn name(text: &str) -> Result<String, String> {
    Naming::check_name(text, &[]).map(|()| text.to_owned())
}
