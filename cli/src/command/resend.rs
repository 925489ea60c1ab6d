//! `hqueue resend`

use clap::Args;
use hqueue::{MessageId, Placed};
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::rpc::{ResendMessage, ResendMessageArgs};

use super::message_argument::{PartitionOrJob, locate};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::say;
use crate::values;

/// Send one delivered message to a subscriber again.
///
/// The message keeps its id and is sent once, out of order. The checkpoint and other subscribers are not affected. If the subscriber
/// fails, the exit code is 1, and the message is neither retried nor dead-lettered.
#[derive(Args, Debug)]
pub(crate) struct Resend {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// The partition number. A job id takes its place, and needs no id.
    partition: PartitionOrJob,
    /// The message id, as printed by put, scan and attempts.
    id: Option<MessageId>,
    #[command(flatten)]
    connection: Connection,
}

impl Resend {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, partition, id, connection } = self;
        let job = partition.followed_by(id)?;
        let admin = connection.open().await?.admin();
        let Placed { partition, id } = locate(&admin, &queue, &job).await?;
        let wire_id = TMessageID::new(id.timestamp, id.sequence);
        let args = ResendMessageArgs { queue_name: queue.into(), subscriber: subscriber.into(), partition, id: wire_id };
        let result = loop {
            let result = admin.call::<ResendMessage>(&args).await?;
            if result.running != Some(true) {
                break result;
            }
        };
        if connection.is_json() {
            print_json(&hqueue_json::Resent::from(result.clone()))?;
        } else if result.error.is_none() {
            say(format_args!("message {id} was accepted"));
        }
        result.error.map_or(Ok(()), |error| Err(Failure::failed(format!("message {id} was not accepted: {error}"))))
    }
}
