//! `hqueue explain`

use std::io::{self, Write};

use clap::Args;
use hqueue::MessageId;
use hqueue_protocol::generated::TMessageID;
use hqueue_protocol::rpc;
use hqueue_protocol::text::escaped;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_explanation, print_json};
use crate::values;

const HANDLE_DIGITS: usize = 32;

/// Show the delivery status of one message for each subscriber.
///
/// A message can be delivered (when, where and on which attempt), in flight, waiting (and why), filtered out, expired,
/// dead-lettered, or before the checkpoint. The time and endpoint of a delivery are known for the partition's broker's recent
/// calls. Failed calls and dead letters, also dropped and redriven ones, are still reported after a restart.
#[derive(Args, Debug)]
pub(crate) struct Explain {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The partition number, or the handle of a delayed put, which needs no id.
    #[arg(value_parser = place)]
    partition: Place,
    /// The message id, as printed by put and scan.
    id: Option<MessageId>,
    /// Report on this subscriber only, instead of all.
    #[arg(long, value_name = "NAME", value_parser = values::subscriber)]
    name: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Debug)]
enum Place {
    Partition(i16),
    Handle(String),
}

/// The broker checks a handle, so it only has to be told from a number.
fn place(text: &str) -> Result<Place, String> {
    if text.len() >= HANDLE_DIGITS { Ok(Place::Handle(text.to_owned())) } else { values::partition(text).map(Place::Partition) }
}

impl Explain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match (&self.partition, self.id) {
            (Place::Partition(partition), Some(id)) => self.explain_message(*partition, id).await,
            (Place::Handle(handle), None) => self.explain_handle(handle).await,
            (Place::Partition(_), None) => {
                Err(Failure::usage("ID is missing: a partition needs a message id after it, such as 1700000000000:0"))
            }
            (Place::Handle(_), Some(_)) => Err(Failure::usage("a handle takes no message id after it")),
        }
    }

    async fn explain_message(&self, partition: i16, id: MessageId) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.connection.is_json() {
            let id = TMessageID::new(id.timestamp, id.sequence);
            let args =
                rpc::ExplainMessageArgs { queue_name: self.queue.clone().into(), partition, id, subscriber: self.subscriber() };
            return print_json(&hqueue_json::Explanation::from(admin.call::<rpc::ExplainMessage>(&args).await?));
        }
        print_explanation(&admin.explain_message(&self.queue, partition, id, self.name.as_deref()).await?)
    }

    async fn explain_handle(&self, handle: &str) -> Result<(), Failure> {
        let args = rpc::ExplainDelayedArgs {
            queue_name: self.queue.clone().into(),
            handle: handle.to_owned(),
            subscriber: self.subscriber(),
        };
        let put = self.connection.open().await?.admin().call::<rpc::ExplainDelayed>(&args).await?;
        if self.connection.is_json() {
            return print_json(&hqueue_json::Explanation::from(put));
        }
        if let (Some(partition), Some(TMessageID { timestamp: Some(timestamp), sequence_i_d: Some(sequence) })) =
            (put.partition, put.id)
        {
            return self.explain_message(partition, MessageId::new(timestamp, sequence)).await;
        }
        let topic = put.topic.map(|topic| format!(", its topic is {}", escaped(&topic))).unwrap_or_default();
        let text = put.text.unwrap_or_default();
        Ok(writeln!(io::stdout(), "delayed put {} of queue {}: {}{topic}", handle.trim(), self.queue, escaped(text.as_bytes()))?)
    }

    fn subscriber(&self) -> Vec<u8> {
        self.name.clone().unwrap_or_default().into()
    }
}
