//! The features that an older broker would mishandle, and the release that introduced each.

use std::fmt;
use std::time::Duration;

use hqueue_metadata::{AddressRecord, Connections, GiveUpAfter, Ordering, SubscriptionConfig, VersionRecord, is_webhook};
use hqueue_protocol::dial::split_tls;

/// The longest backoff that 0.1.0 accepts in a subscription.
const OLD_MAX_BACKOFF: Duration = Duration::from_secs(3600);
/// The most connections that the first release accepts in a registration.
const OLD_MAX_CONNECTIONS: u16 = 16;

/// Releases, oldest first. The first two both have the version 0.1.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    First,
    Second,
    V0_1_1,
    V0_1_2,
    V0_1_3,
    V0_1_4,
    V0_1_5,
    V0_1_6,
}

impl Release {
    /// The newest known release that `version` includes, or `None` if the version does not identify one.
    pub(super) fn of_version(version: &str) -> Option<Self> {
        let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse::<u32>().ok());
        let version = [numbers.next()??, numbers.next()??, numbers.next()??];
        [
            ([0, 1, 6], Self::V0_1_6),
            ([0, 1, 5], Self::V0_1_5),
            ([0, 1, 4], Self::V0_1_4),
            ([0, 1, 3], Self::V0_1_3),
            ([0, 1, 2], Self::V0_1_2),
            ([0, 1, 1], Self::V0_1_1),
        ]
        .into_iter()
        .find(|(since, _)| version >= *since)
        .map(|found| found.1)
    }

    pub(super) fn of_record(record: &VersionRecord) -> Self {
        Self::of_version(&record.version).unwrap_or(if record.first_release { Self::First } else { Self::Second })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::First => "the first release of 0.1.0",
            Self::Second => "0.1.0",
            Self::V0_1_1 => "0.1.1",
            Self::V0_1_2 => "0.1.2",
            Self::V0_1_3 => "0.1.3",
            Self::V0_1_4 => "0.1.4",
            Self::V0_1_5 => "0.1.5",
            Self::V0_1_6 => "0.1.6",
        })
    }
}

/// Something that a cluster rejects until every broker supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    pub(super) name: &'static str,
    pub(super) since: Release,
}

impl Feature {
    pub const ADOPT: Self = Self::new("create --adopt", Release::Second);
    pub const ALTER: Self = Self::new("alter", Release::Second);
    pub const CONNECTIONS: Self = Self::new("the connections option", Release::Second);
    pub const DECOMMISSION: Self = Self::new("decommission", Release::Second);
    pub const DEDUP_WINDOW: Self = Self::new("a dedup window", Release::Second);
    pub const DELAYED_PUTS: Self = Self::new("delayed puts", Release::Second);
    pub const ENDPOINT_CHANGES: Self = Self::new("changes to a subscriber's addresses, topics or secrets", Release::Second);
    pub const IDEMPOTENCY_KEYS: Self = Self::new("idempotency keys", Release::Second);
    pub const KEY_ORDERING: Self = Self::new("key ordering", Release::Second);
    pub const TLS_ENDPOINTS: Self = Self::new("tls:// endpoints", Release::Second);
    pub const WEBHOOKS: Self = Self::new("webhooks", Release::Second);
    pub const ATTACH: Self = Self::new("attached consumers", Release::V0_1_1);
    pub const LONG_HANDOVERS: Self = Self::new("puts during a handover", Release::V0_1_1);
    pub const LONG_BACKOFF: Self = Self::new("a backoff of more than 1h", Release::V0_1_1);
    pub const TRACE_CONTEXT: Self = Self::new("retries with another trace context", Release::V0_1_1);
    pub const WEBHOOK_HEADERS: Self = Self::new("webhook headers", Release::V0_1_1);
    pub const COMPRESSION: Self = Self::new("compression", Release::V0_1_2);
    pub const RATE_PER_KEY: Self = Self::new("the rate-per-key option", Release::V0_1_2);
    pub const SLOW_RATES: Self = Self::new("rates per minute or hour", Release::V0_1_2);
    pub const FILTERS: Self = Self::new("prefix, header and text filters", Release::V0_1_2);
    pub const SUBSCRIBER_STATUS: Self = Self::new("the status of one subscriber", Release::V0_1_2);
    pub const MAX_RUN_TIME: Self = Self::new("the max-run-time option", Release::V0_1_2);
    pub const UNLIMITED_CALLS: Self = Self::new("unlimited calls", Release::V0_1_2);
    #[cfg(feature = "postgres")]
    pub const OUTBOX_FINGERPRINTS: Self = Self::new("relays that identify themselves", Release::V0_1_3);
    pub const NAMED_PUTS: Self = Self::new("named puts and schedules", Release::V0_1_3);
    pub const NOTIFY: Self = Self::new("the notify option", Release::V0_1_3);
    pub const PUBLIC_DESTINATIONS: Self = Self::new("the destinations option", Release::V0_1_3);
    pub const SKIP_KEY: Self = Self::new("skip --key", Release::V0_1_3);
    pub const WORKER_TIMEOUT: Self = Self::new("the worker-timeout option", Release::V0_1_3);
    pub const CONCURRENCY_PER_KEY: Self = Self::new("the concurrency-per-key option", Release::V0_1_4);
    pub const DIGESTS: Self = Self::new("reports from digests", Release::V0_1_4);
    pub const KEYLESS: Self = Self::new("the keyless option", Release::V0_1_4);
    pub const FORMER_CALLS: Self = Self::new("calls that outlast a handover", Release::V0_1_4);
    pub const GIVE_UP_AFTER: Self = Self::new("the give-up-after option", Release::V0_1_4);
    pub const KEEP_WAITING: Self = Self::new("seek --keep-waiting", Release::V0_1_4);
    pub const PAUSED_TOPICS: Self = Self::new("pause --topic", Release::V0_1_4);
    pub const RESUME_KEY: Self = Self::new("resume --key", Release::V0_1_4);
    pub const RESUME_MESSAGE: Self = Self::new("resume --id", Release::V0_1_4);
    pub const INTERRUPT: Self = Self::new("skip --interrupt", Release::V0_1_4);
    pub const JOB_SELECTORS: Self = Self::new("this selection of jobs by topic or key", Release::V0_1_5);
    pub const DELAYED_BATCHES: Self = Self::new("batches of delayed and named puts", Release::V0_1_5);
    pub const TRACING_HEADERS: Self = Self::new("retries with other tracing headers", Release::V0_1_5);
    pub const NOTIFY_ON: Self = Self::new("the notify-on option", Release::V0_1_5);
    pub const CANCEL: Self = Self::new("cancel", Release::V0_1_6);
    pub const RETRY: Self = Self::new("retry", Release::V0_1_6);
    pub const JOB_LIST: Self = Self::new("jobs --state", Release::V0_1_6);
    pub const SIGNATURE_PREFIX: Self = Self::new("the signature-prefix option", Release::V0_1_6);
    pub const FORGET_OUTBOXES: Self = Self::new("outbox forget", Release::V0_1_6);

    const fn new(name: &'static str, since: Release) -> Self {
        Self { name, since }
    }

    /// The features that a change of options starts to use. Those already in use do not prevent other changes.
    pub fn of_options(old: &SubscriptionConfig, new: &SubscriptionConfig) -> Vec<Self> {
        let is_per_second = new.message_interval() == Duration::from_secs(1).checked_div(new.rate_messages);
        let uses = [
            (Self::RATE_PER_KEY, new.key_interval().is_some() && old.key_interval().is_none()),
            (Self::CONCURRENCY_PER_KEY, new.concurrency_per_key() > 1 && old.concurrency_per_key() == 1),
            (Self::KEYLESS, new.is_keyless_parallel() && !old.is_keyless_parallel()),
            (Self::SLOW_RATES, !is_per_second && new.message_interval() != old.message_interval()),
            (Self::FILTERS, new.filter != old.filter && !new.filter.is_empty()),
            (Self::KEY_ORDERING, new.ordering == Ordering::Key && old.ordering != Ordering::Key),
            (Self::CONNECTIONS, new.connections != old.connections),
            (Self::WEBHOOKS, new.webhook_format != old.webhook_format),
            (Self::LONG_BACKOFF, new.retry_max > OLD_MAX_BACKOFF && old.retry_max <= OLD_MAX_BACKOFF),
            (Self::MAX_RUN_TIME, new.run_time_limit() != old.run_time_limit()),
            (Self::WORKER_TIMEOUT, new.worker_timeout() != old.worker_timeout()),
            (Self::PUBLIC_DESTINATIONS, new.is_public_only() && !old.is_public_only()),
            (Self::GIVE_UP_AFTER, new.give_up_after() != old.give_up_after() && new.give_up_after() != GiveUpAfter::Never),
            (Self::NOTIFY, new.notify_queue().is_some() && old.notify_queue().is_none()),
            (Self::NOTIFY_ON, new.notifies_only_on_errors() && !old.notifies_only_on_errors()),
            (Self::SIGNATURE_PREFIX, new.signature_prefix().is_some() && new.signature_prefix() != old.signature_prefix()),
            (Self::UNLIMITED_CALLS, new.call_limit().is_none() && old.call_limit().is_some()),
        ];
        uses.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature)).collect()
    }

    pub fn of_address(address: &str) -> Option<Self> {
        if is_webhook(address) { Some(Self::WEBHOOKS) } else { split_tls(address).0.then_some(Self::TLS_ENDPOINTS) }
    }

    pub fn of_registration(record: &AddressRecord) -> Vec<Self> {
        let is_old = matches!(record.connections, None | Some(Connections::Fixed(..=OLD_MAX_CONNECTIONS)));
        Self::of_address(&record.address).into_iter().chain((!is_old).then_some(Self::CONNECTIONS)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_versions_support_everything() {
        for version in [env!("CARGO_PKG_VERSION"), "0.1.10", "0.2.0-rc1", "1.0.0"] {
            assert_eq!(Release::of_version(version), Some(Release::V0_1_6), "{version}");
        }
        assert_eq!(Release::of_version("0.1.4"), Some(Release::V0_1_4));
        assert_eq!(Release::of_version("0.1.3"), Some(Release::V0_1_3));
        assert_eq!(Release::of_version("0.1.2"), Some(Release::V0_1_2));
        assert_eq!(Release::of_version("0.1.1"), Some(Release::V0_1_1));
        assert_eq!(["0.1.0", "", "1", "next"].map(Release::of_version), [None; 4]);
    }
}
