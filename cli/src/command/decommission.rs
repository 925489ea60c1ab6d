//! `hqueue decommission`

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use hqueue_json::Decommissioned;

use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stdout::stdout;

/// Remove a broker that is permanently down, and reassign its partitions (log store only).
///
/// The messages in its data directory are lost to the cluster: the partitions restart empty on the other brokers. If you still have
/// the directory, start a broker on it instead.
#[derive(Args, Debug)]
pub(crate) struct Decommission {
    /// The broker's name, as shown by `hqueue status`.
    broker: String,
    /// List the partitions that would be lost, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Decommission {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let mut lost = admin.plan_decommission(&self.broker).await?;
        if !self.dry_run {
            self.confirm.ask(&format!("removes {} permanently and loses all messages in {}", self.broker, describe(&lost)))?;
            lost = admin.decommission_broker(&self.broker).await?;
        }
        if self.connection.is_json() {
            return print_json(&Decommissioned { broker: self.broker, dry_run: self.dry_run, partitions: lost });
        }
        let verb = if self.dry_run { "would lose the messages in" } else { "reassigned" };
        Ok(writeln!(stdout(), "{verb} {}", describe(&lost))?)
    }
}

/// For example `orders (partitions 0-3, 7), orders.dlq (partition 0)`.
fn describe(lost: &BTreeMap<String, Vec<i16>>) -> String {
    let range = |run: &[i16]| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => single.iter().map(i16::to_string).collect(),
    };
    let queue = |(name, partitions): (&String, &Vec<i16>)| {
        let ranges: Vec<_> = partitions.chunk_by(|a, b| a.abs_diff(*b) == 1).map(range).collect();
        format!("{name} (partition{} {})", if partitions.len() == 1 { "" } else { "s" }, ranges.join(", "))
    };
    if lost.is_empty() { "no partitions".to_owned() } else { lost.iter().map(queue).collect::<Vec<_>>().join(", ") }
}
