//! `hqueue migrate`

use std::path::PathBuf;

use clap::Args;

use super::postgres_url::ParsedUrl;
use crate::failure::Failure;
use crate::paths;

/// Copy a stopped standalone broker, or its backup, into PostgreSQL.
///
/// Messages keep their ids, and subscribers continue where they were. Waiting jobs, delayed messages, schedules, dead letters,
/// idempotency keys and webhook secrets are copied too. The directory is only read. No broker starts on an unfinished copy: if the
/// command is interrupted, run it again.
#[derive(Args, Debug)]
pub(crate) struct Migrate {
    /// The broker's data directory, or a backup of it.
    #[arg(long, value_name = "DIR", value_parser = paths::directory())]
    data: PathBuf,
    /// The database, as for `hqueue broker`. No broker may have used its schema yet.
    #[arg(long, value_name = "URL", env = "HQUEUE_POSTGRES", hide_env_values = true)]
    postgres: ParsedUrl,
}

impl Migrate {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let url = self.postgres.0.map_err(Failure::Usage)?;
        let copied = copy::run(&self.data, url).await;
        copied.map_err(|error| Failure::failed(format_args!("cannot migrate {}: {error}", self.data.display())))
    }
}

#[cfg(feature = "postgres")]
mod copy {
    use std::path::Path;

    use hqueue_broker::{MigrationError, MigrationObserver, PostgresUrl};
    use indicatif::ProgressBar;

    use crate::command::stopped;
    use crate::progress;
    use crate::stderr::{say, warn};

    pub(super) async fn run(data: &Path, url: PostgresUrl) -> Result<(), MigrationError> {
        let _lock = stopped::lock(data, "stop the broker first")?;
        for setting in url.ignored_settings() {
            warn(format_args!("this PostgreSQL setting has no effect on HQueue: {setting}"));
        }
        let mut report = Report { bar: ProgressBar::hidden() };
        let copied = hqueue_broker::migrate(data, url, &mut report).await;
        report.bar.finish_and_clear();
        copied?;
        say("the copy is finished, and its counts match; start `hqueue broker` on this database with a new --data directory");
        Ok(())
    }

    struct Report {
        bar: ProgressBar,
    }

    impl MigrationObserver for Report {
        fn queue_started(&mut self, messages: u64) {
            self.bar = progress::messages(Some(messages), "copied");
            self.bar.tick();
        }

        fn advanced(&mut self, messages: u64) {
            self.bar.inc(messages);
        }

        fn queue_copied(&mut self, queue: &str, messages: u64) {
            self.bar.finish_and_clear();
            say(format_args!("{queue}: {messages} {} copied", if messages == 1 { "message" } else { "messages" }));
        }

        fn left_out(&mut self, description: &str) {
            warn(description);
        }
    }
}

#[cfg(not(feature = "postgres"))]
mod copy {
    use std::future::{Ready, ready};
    use std::path::Path;

    use hqueue_broker::PostgresUrl;

    pub(super) fn run(_: &Path, _: PostgresUrl) -> Ready<Result<(), &'static str>> {
        ready(Err("this binary was built without the `postgres` feature"))
    }
}
