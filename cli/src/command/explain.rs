//! `hqueue explain`

use clap::Args;
use hqueue::MessageId;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::{JobId, rpc};

use super::message_argument::PartitionOrJob;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_explanation, print_json};
use crate::values;

/// Show the delivery status of one message for each subscriber.
///
/// A message can be delivered (when, where and on which attempt), in flight, waiting (and why), filtered out, expired,
/// dead-lettered, or before the checkpoint. The outcome sums that up as `job` does. The subscriber's --history option decides how
/// long its calls are known.
#[derive(Args, Debug)]
pub(crate) struct Explain {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The partition number. A job id or the handle of a delayed put takes its place, and needs no id.
    partition: PartitionOrJob,
    /// The message id, as printed by put and scan.
    id: Option<MessageId>,
    /// Report on this subscriber only, instead of all.
    #[arg(long, value_name = "NAME", value_parser = values::subscriber)]
    name: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Explain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let job = self.partition.followed_by(self.id)?;
        let admin = self.connection.open().await?.admin();
        let queue_name = self.queue.into();
        let subscriber = self.name.unwrap_or_default().into();
        let explanation = if let JobId::Stored { partition, id } = job {
            let id = TMessageID::new(id.timestamp, id.sequence);
            admin.call::<rpc::ExplainMessage>(&rpc::ExplainMessageArgs { queue_name, partition, id, subscriber }).await?
        } else {
            admin
                .call::<rpc::ExplainDelayed>(&rpc::ExplainDelayedArgs { queue_name, handle: job.to_string(), subscriber })
                .await?
        };
        if self.connection.is_json() {
            return print_json(&hqueue_json::Explanation::from(explanation));
        }
        print_explanation(&job, &explanation)
    }
}
