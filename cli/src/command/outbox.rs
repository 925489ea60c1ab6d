//! `hqueue outbox`

use std::io::{self, Write};

use clap::{Args, ValueEnum};

use crate::failure::Failure;

#[cfg(feature = "postgres")]
const SCHEMA: Option<&str> = Some(hqueue_postgres::outbox::SCHEMA);
#[cfg(not(feature = "postgres"))]
const SCHEMA: Option<&str> = None;

/// Print the SQL that lets an application put messages in its PostgreSQL transactions.
///
/// The script creates the schema hqueue_outbox. Add it to the application's migrations, call hqueue_outbox.put(QUEUE, TOPIC, VALUE)
/// in a transaction, and start a broker with --outbox URL.
#[derive(Args, Debug)]
pub(crate) struct Outbox {
    #[arg(value_enum)]
    action: Action,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Action {
    /// Print the script. Running it twice is harmless.
    Sql,
}

impl Outbox {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Action::Sql = self.action;
        let schema = SCHEMA.ok_or_else(|| Failure::failed("this binary was built without the `postgres` feature"))?;
        Ok(io::stdout().write_all(schema.as_bytes())?)
    }
}
