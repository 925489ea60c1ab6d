//! `hqueue unpause`

use std::ffi::OsString;

use clap::Args;
use hqueue::Admin;

use super::default_subscriber::or_default;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::topic_list;
use crate::stderr::note;
use crate::values;

/// End the pause of a task or a subscriber.
///
/// Waiting messages keep their due times and attempts.
#[derive(Args, Debug)]
pub(crate) struct Unpause {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(value_parser = values::subscriber)]
    subscriber: Option<String>,
    /// End the pause of this topic or task. Repeat it for several.
    ///
    /// Without this flag, paused topics stay paused.
    #[arg(long = "topic", visible_alias = "task", value_name = "TOPIC", value_parser = values::topic())]
    topics: Vec<OsString>,
    #[command(flatten)]
    connection: Connection,
}

impl Unpause {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let queue = &self.queue;
        let admin = self.connection.open().await?.admin();
        let subscriber = &or_default(&admin, queue, self.subscriber).await?;
        if self.topics.is_empty() {
            admin.unpause_subscriber(queue, subscriber).await?;
            done(format_args!("unpaused subscriber {subscriber} of queue {queue}"));
        } else {
            let topics = values::literal_topics(&self.topics, "repeat --topic to unpause several topics");
            admin.unpause_topics(queue, subscriber, &topics).await?;
            done(format_args!("unpaused {} for subscriber {subscriber} of queue {queue}", topic_list(&topics)));
        }
        note_paused_topics(&admin, queue, subscriber).await;
        Ok(())
    }
}

/// Names the topics that stay paused. The command has succeeded by now, so a status that cannot be read is not an error.
pub(super) async fn note_paused_topics(admin: &Admin, queue: &str, subscriber: &str) {
    if let Ok(status) = admin.subscription_status(queue, subscriber).await
        && !status.paused_topics.is_empty()
    {
        note(format_args!("these topics are still paused, until `unpause --topic`: {}", topic_list(&status.paused_topics)));
    }
}
