//! `hqueue explain`

use clap::Args;
use hqueue::MessageId;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_explanation, print_json};
use crate::values;

/// Show the delivery status of one message for each subscriber.
///
/// A message can be delivered (when, where and on which attempt), in flight, waiting (and why), filtered out, expired,
/// dead-lettered, or before the checkpoint. Details are available for 10,000 recent calls that the partition's broker has made
/// since it started.
#[derive(Args, Debug)]
pub(crate) struct Explain {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The partition number.
    #[arg(value_parser = values::partition)]
    partition: i16,
    /// The message id, as printed by put and scan.
    id: MessageId,
    /// Report on this subscriber only, instead of all.
    #[arg(long, value_name = "NAME", value_parser = values::subscriber)]
    name: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Explain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.connection.is_json() {
            let (id, subscriber) = (TMessageID::new(self.id.timestamp, self.id.sequence), self.name.unwrap_or_default().into());
            let args = rpc::ExplainMessageArgs { queue_name: self.queue.into(), partition: self.partition, id, subscriber };
            return print_json(&hqueue_json::Explanation::from(admin.call::<rpc::ExplainMessage>(&args).await?));
        }
        let explanation = admin.explain_message(&self.queue, self.partition, self.id, self.name.as_deref()).await?;
        print_explanation(&explanation)
    }
}
