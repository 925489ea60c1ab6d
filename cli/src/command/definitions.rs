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

/// Print queues and subscribers, with their settings, as TOML for apply.
///
/// The order is stable, so the output can be kept in version control. Secrets are printed as references to files.
#[derive(Args, Debug)]
pub(crate) struct Definitions {
    /// The queues to print. By default, all are printed.
    #[arg(value_name = "QUEUE", value_parser = values::queue)]
    queues: Vec<String>,
    /// Leave out the settings that have their default.
    ///
    /// By default, all settings are printed, so applying the output also undoes later changes to them.
    #[arg(long)]
    brief: bool,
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
            let queue_name = name.clone().into();
            let result = if self.brief {
                admin.call::<rpc::GetBriefDefinition>(&rpc::GetBriefDefinitionArgs { queue_name }).await
            } else {
                admin.call::<rpc::GetDefinition>(&rpc::GetDefinitionArgs { queue_name }).await
            };
            match result {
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
