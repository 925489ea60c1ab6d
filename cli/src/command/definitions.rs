//! `hqueue definitions`

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::Args;
use hqueue::ErrorCode;
use hqueue_json::definition::Definition;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::definitions::{read_schedules, write_queue};
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::warn;
use crate::stdout::stdout;
use crate::values;

/// Print queues, subscribers and schedules as TOML for apply.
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
        let mut names = BTreeSet::from_iter(self.queues.clone());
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
        // The rest of a definition needs neither the partitions' owners nor the right to read messages, so it is printed anyway.
        let mut incomplete = BTreeSet::new();
        for (name, definition) in &mut queues {
            match read_schedules(&self.connection, &admin, name).await {
                Ok(schedules) => definition.schedules = schedules,
                Err(error) => {
                    warn(format_args!("the schedules of queue {name} are left out: {error}"));
                    incomplete.insert(name.clone());
                }
            }
        }
        if self.connection.is_json() {
            return print_json(&BTreeMap::from([("queues", queues)]));
        }
        if queues.is_empty() {
            writeln!(stdout(), "[queues]")?;
        }
        for (name, definition) in queues {
            if incomplete.contains(&name) {
                writeln!(stdout(), "# The schedules of this queue could not be read.")?;
            }
            write_queue(&mut stdout(), &name, definition)?;
        }
        Ok(())
    }
}
