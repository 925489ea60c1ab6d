//! `hqueue add_subscriber`

use std::collections::BTreeMap;

use clap::Args;
use hqueue::{Position, SubscriberSpec};
use hqueue_broker::default_options;
use hqueue_metadata::{Ordering, is_webhook};

use super::endpoints::Endpoints;
use super::filter::FilterFlags;
use super::subscription_options::Options;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::stderr::warn;
use crate::values;

/// Add a subscriber to a queue.
///
/// With --address, the broker pushes to these endpoints until the subscriber is deleted. Without it, the broker keeps the
/// checkpoints and waits for an endpoint to register. The subscribers `tasks` and `celery` get the defaults of their workers:
/// --from earliest, --ordering key, --keyless parallel and --give-up-after ttl, and for `celery` --max-run-time 7d.
#[derive(Args, Debug)]
pub(crate) struct AddSubscriber {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    filter: FilterFlags,
    /// Receive only these partitions.
    ///
    /// Can be repeated or comma-separated. A subscriber with such a list does not get partitions that are added later. By
    /// default, it receives all.
    #[arg(long = "partition", value_name = "N", value_delimiter = ',', value_parser = values::partition)]
    #[arg(hide_short_help = true)]
    partitions: Vec<i16>,
    /// Start a new subscriber here: earliest, latest, a time such as -10m, or an id.
    ///
    /// By default, a queue's first subscriber starts at earliest, unless it has a --match. Later ones start at latest, and get only
    /// messages that are put from now on. To move an existing subscriber, use `seek`.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<Position>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: Connection,
}

/// Rejects options that conflict, and warns about those that have no effect.
fn check(name: &str, given: &BTreeMap<String, String>, addresses: &[String]) -> Result<(), Failure> {
    let mut all = default_options(false, name, addresses);
    all.apply(given).map_err(Failure::usage)?;
    let has_webhook = addresses.iter().any(|address| is_webhook(address));
    let conditions = [
        ("calls", all.ordering == Ordering::None, "--ordering none"),
        ("max-span", all.ordering != Ordering::Partition, "--ordering key or none"),
        ("webhook-format", has_webhook, "an http:// or https:// --address"),
        ("signature-prefix", has_webhook, "an http:// or https:// --address"),
    ];
    for (name, _, needed) in conditions.into_iter().filter(|(name, applies, _)| !applies && given.contains_key(*name)) {
        warn(format_args!("--{name} has no effect without {needed}"));
    }
    Ok(())
}

impl AddSubscriber {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (topics, filter) = self.filter.read()?;
        let mut options = self.options.0;
        check(&self.subscriber, &options, &self.endpoints.addresses()?)?;
        options.extend(self.endpoints.headers()?);
        let spec = SubscriberSpec {
            name: self.subscriber,
            addresses: self.endpoints.addresses()?,
            topics,
            partitions: self.partitions,
            start: self.from,
            options,
        };
        let secrets = self.endpoints.secrets()?;
        let admin = self.connection.open().await?.admin();
        admin.add_filtered_subscriber(&self.queue, &spec, &filter, &secrets).await?;
        done(format_args!("added subscriber {} to queue {}", spec.name, self.queue));
        Ok(())
    }
}
