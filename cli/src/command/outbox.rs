//! `hqueue outbox`

use std::io::Write;

use clap::{Args, ValueEnum};
use hqueue_protocol::rpc::{ForgetOutboxes, ForgetOutboxesArgs};
use hqueue_protocol::text::escaped;

use super::postgres_url::{self, ParsedUrl};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stdout::stdout;

/// Print the SQL of an outbox, hand an outbox over to another cluster, or forget it.
///
/// `sql` prints the script that creates or upgrades the schema hqueue_outbox. Add it to the application's migrations, call
/// hqueue_outbox.put(QUEUE, TOPIC, VALUE) in a transaction, and start a broker with --outbox URL. Only the first cluster that relays an
/// outbox gets its messages, until `hand-over` names another. `forget` clears the notices about outboxes that no running broker
/// relays. It is the only action that connects to a broker.
#[derive(Args, Debug)]
pub(crate) struct Outbox {
    #[arg(value_enum)]
    action: Action,
    /// For hand-over: the application's database, as in --outbox.
    #[arg(value_parser = postgres_url::of_outbox)]
    url: Option<ParsedUrl>,
    /// For hand-over: the id of the new cluster, which its status shows.
    cluster: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Action {
    /// Print the script. Running it twice is harmless.
    Sql,
    /// Make another cluster relay the outbox, and wait until the former one has stopped.
    HandOver,
    /// Clear the notices about outboxes that no running broker relays, and list them. Their rows stay.
    Forget,
}

impl Outbox {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match (self.action, self.url, self.cluster) {
            (Action::Sql, None, _) => actions::print_script(),
            (Action::Sql, ..) => Err(Failure::usage("sql takes no arguments")),
            (Action::HandOver, Some(ParsedUrl(url)), Some(cluster)) => {
                actions::hand_over(url.map_err(Failure::Usage)?, &cluster).await
            }
            (Action::HandOver, ..) => {
                Err(Failure::usage("hand-over needs the URL of the database and the id of the new cluster"))
            }
            (Action::Forget, None, _) => forget(&self.connection).await,
            (Action::Forget, ..) => Err(Failure::usage("forget takes no arguments")),
        }
    }
}

async fn forget(connection: &Connection) -> Result<(), Failure> {
    let admin = connection.open().await?.admin();
    let forgotten = admin.call::<ForgetOutboxes>(&ForgetOutboxesArgs {}).await?;
    if connection.is_json() {
        return print_json(&serde_json::json!({ "forgotten": forgotten }));
    }
    for database in forgotten {
        writeln!(stdout(), "{}", escaped(database.as_bytes()))?;
    }
    Ok(())
}

#[cfg(feature = "postgres")]
mod actions {
    use std::io::{self, Write};

    use hqueue_postgres::PostgresUrl;
    use hqueue_postgres::outbox::{self, Owner, Source};

    use crate::failure::Failure;
    use crate::stderr::say;

    pub(super) fn print_script() -> Result<(), Failure> {
        Ok(io::stdout().write_all(outbox::script().as_bytes())?)
    }

    pub(super) async fn hand_over(url: PostgresUrl, cluster: &str) -> Result<(), Failure> {
        let source = Source::new(url);
        let former = match outbox::hand_over(&source, cluster).await.map_err(Failure::failed)? {
            Owner::Cluster(former) if former != cluster => format!(" instead of {former:?}"),
            _ => String::new(),
        };
        say(format_args!("the outbox in {} belongs to cluster {cluster:?}{former}", source.name()));
        Ok(())
    }
}

#[cfg(not(feature = "postgres"))]
mod actions {
    use hqueue_broker::PostgresUrl;

    use crate::failure::Failure;

    const MISSING: &str = "this binary was built without the `postgres` feature";

    pub(super) fn print_script() -> Result<(), Failure> {
        Err(Failure::failed(MISSING))
    }

    pub(super) async fn hand_over(_: PostgresUrl, _: &str) -> Result<(), Failure> {
        Err(Failure::failed(MISSING))
    }
}
