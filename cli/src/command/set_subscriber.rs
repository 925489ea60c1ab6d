//! `hqueue set_subscriber`

use clap::Args;

use super::subscription_options::Options;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Change a subscriber's options without interrupting delivery.
///
/// Options that are not given keep their values, and all are validated before anything changes. Calls in flight finish with the
/// old options. Checkpoints and attempt counts are kept. The defaults shown below are those of add_subscriber.
#[derive(Args, Debug)]
pub(crate) struct SetSubscriber {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: Connection,
}

impl SetSubscriber {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let options = self.options.given();
        if options.is_empty() {
            return Err(Failure::usage("nothing to change: give at least one option, such as --batch-messages 10"));
        }
        Ok(self.connection.open().await?.admin().set_subscriber(&self.queue, &self.subscriber, &options).await?)
    }
}
