//! `hqueue skip`

use clap::Args;
use hqueue::MessageId;
use serde_json::json;

use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::say;
use crate::values;

/// Dead-letter the message that blocks a partition, so that delivery continues.
///
/// It takes the oldest message that has failed or is waiting for a retry, and fails if there is none. No other message is skipped or
/// replayed. `dlq redrive` delivers the message again.
#[derive(Args, Debug)]
pub(crate) struct Skip {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// Skip the blocking message of this partition, which `status` names.
    #[arg(long, value_name = "N", value_parser = values::partition)]
    partition: i16,
    /// Skip only if this is the blocking message.
    ///
    /// That makes the command safe to repeat. By default, a repeat can skip the next failing message too.
    #[arg(long, value_name = "ID")]
    id: Option<MessageId>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Skip {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, partition, id, confirm, connection } = self;
        let admin = connection.open().await?.admin();
        // Only the message that was confirmed is skipped, however long the prompt is open.
        let id = match id {
            Some(id) => id,
            None => admin.plan_skip(&queue, &subscriber, partition).await?,
        };
        confirm
            .ask(&format!("dead-letters message {id} in partition {partition} of queue {queue} for subscriber {subscriber}"))?;
        admin.skip_message(&queue, &subscriber, partition, Some(id)).await?;
        if connection.is_json() {
            return print_json(&json!({"partition": partition, "id": id.to_string()}));
        }
        say(format_args!("message {id} is now a dead letter"));
        Ok(())
    }
}
