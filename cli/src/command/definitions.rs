//! `hqueue definitions`

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::Args;
use hqueue::ErrorCode;
use hqueue_json::definition::Definition;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::definitions::write_queue;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::warn;
use crate::stdout::stdout;
use crate::values;

/// Print queues and subscribers, with all their settings, as TOML for apply.
///
/// The order is stable, so the output can be kept in version control. Secrets are printed as references to files.
#[derive(Args, Debug)]
pub(crate) struct Definitions {
    /// The queues to print. By default, all are printed.
    #[arg(value_name = "QUEUE", value_parser = values::queue)]
    queues: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Definitions {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (admin, is_all) = (self.connection.open().await?.admin(), self.queues.is_empty());
        let mut names = BTreeSet::from_iter(self.queues);
        if is_all {
            names.extend(admin.list_queues().await?.into_iter().map(|queue| queue.name));
        }
        // Nothing is printed before all are read, so a failure cannot leave a file that looks complete.
        let mut queues = BTreeMap::new();
        for name in names {
            match admin.call::<rpc::GetDefinition>(&rpc::GetDefinitionArgs { queue_name: name.clone().into() }).await {
                Err(error) if is_all && matches!(error.code(), Some(ErrorCode::NotFound | ErrorCode::Forbidden)) => {
                    warn(format_args!("queue {name} is left out: {error}"));
                }
                json => queues.extend([(name, serde_json::from_str::<Definition>(&json?)?)]),
            }
        }
        if self.connection.is_json() {
            return print_json(&BTreeMap::from([("queues", queues)]));
        }
        if queues.is_empty() {
            writeln!(stdout(), "[queues]")?;
        }
        Ok(queues.into_iter().try_for_each(|(name, definition)| write_queue(&mut stdout(), &name, definition))?)
    }
}
