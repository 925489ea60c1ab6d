//! `hqueue standalone`

use clap::Args;
use hqueue_broker::Coordination;

use super::serving::Serving;
use crate::failure::Failure;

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
        self.serving.run(Coordination::Embedded, None, None).await
    }
}
