//! `hqueue standalone`

use clap::Args;
use hqueue_broker::Coordination;

use super::serving::Serving;
use crate::failure::Failure;
use crate::stderr::warn;

/// Run a single broker that stores everything in one directory.
///
/// SIGTERM or SIGINT starts a graceful shutdown; a second signal exits immediately.
#[derive(Args, Debug)]
pub(crate) struct Standalone {
    #[command(flatten)]
    serving: Serving,
}

impl Standalone {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if std::env::var_os("HQUEUE_POSTGRES").is_some_and(|url| !url.is_empty()) {
            warn(
                "HQUEUE_POSTGRES is ignored: standalone stores everything in its directory, and `hqueue broker` uses the database",
            );
        }
        self.serving.run(Coordination::Embedded, None, None).await
    }
}
