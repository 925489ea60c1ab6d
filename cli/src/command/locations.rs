//! `hqueue locations`

use std::io::Write;

use clap::Args;
use hqueue_json::OfflinePartition;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_json, whose};
use crate::stdout::stdout;
use crate::values;

/// Show which broker owns each partition of a queue.
///
/// A partition that is not being served is shown as offline, with the name of its broker. With the HBase store, the region server
/// is shown after the broker.
#[derive(Args, Debug)]
pub(crate) struct Locations {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    connection: Connection,
}

impl Locations {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let locations = admin.locations(&self.queue).await?;
        let mut offline: Vec<OfflinePartition> = numbered(&locations)
            .filter(|(_, address)| address.is_empty())
            .map(|(partition, _)| OfflinePartition { partition, broker: String::new() })
            .collect();
        if !offline.is_empty() {
            let status = admin.queue_status(&self.queue).await?;
            for offline in &mut offline {
                let known = status.partitions.iter().find(|known| known.partition == offline.partition);
                offline.broker = known.map(|known| known.owner.clone()).unwrap_or_default();
            }
        }
        let in_hbase = admin.describe_queue(&self.queue).await?.stored.keys().any(|key| key.starts_with("hbase."));
        // Brokers are known although HBase is away.
        let region_servers = if in_hbase { admin.data_locations(&self.queue).await.unwrap_or_default() } else { Vec::new() };
        if self.connection.is_json() {
            return print_json(&hqueue_json::Locations { locations, offline, region_servers });
        }
        let mut out = stdout();
        for (partition, address) in numbered(&locations) {
            match offline.iter().find(|offline| offline.partition == partition) {
                Some(offline) => write!(out, "{partition} offline, {}", whose(&offline.broker))?,
                None => write!(out, "{partition} {address}")?,
            }
            let server = usize::try_from(partition).ok().and_then(|p| region_servers.get(p));
            writeln!(out, "{}", server.map(|server| format!(" {server}")).unwrap_or_default())?;
        }
        Ok(())
    }
}

fn numbered(locations: &[String]) -> impl Iterator<Item = (i16, &String)> {
    (0..).zip(locations)
}
