//! `hqueue pause`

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

/// Pause one task, or all delivery to a subscriber.
///
/// Calls in flight finish, and `unpause` ends the pause.
#[derive(Args, Debug)]
pub(crate) struct Pause {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(value_parser = values::subscriber)]
    subscriber: Option<String>,
    /// Pause only this topic or task. Repeat it for several.
    ///
    /// Its messages wait, and so do those that are ordered after them, until `unpause --topic`.
    #[arg(long = "topic", visible_alias = "task", value_name = "TOPIC", value_parser = values::topic())]
    topics: Vec<OsString>,
    #[command(flatten)]
    connection: Connection,
}

impl Pause {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let queue = &self.queue;
        let admin = self.connection.open().await?.admin();
        let subscriber = &or_default(&admin, queue, self.subscriber).await?;
        if self.topics.is_empty() {
            admin.pause_subscriber(queue, subscriber).await?;
            done(format_args!("paused subscriber {subscriber} of queue {queue}"));
        } else {
            let topics = values::literal_topics(&self.topics, "repeat --topic to pause several topics");
            admin.pause_topics(queue, subscriber, &topics).await?;
            done(format_args!("paused {} for subscriber {subscriber} of queue {queue}", topic_list(&topics)));
            note_unknown_tasks(&admin, queue, subscriber, &topics).await;
        }
        Ok(())
    }
}

/// A misspelt task pauses nothing. The command has succeeded by now, so a status that cannot be read is not an error.
async fn note_unknown_tasks(admin: &Admin, queue: &str, subscriber: &str, topics: &[impl AsRef<[u8]>]) {
    let Ok(Some(status)) = admin.subscriber_status(queue, subscriber).await else { return };
    let Some(workers) = status.workers.filter(|workers| !workers.is_empty()) else { return };
    let is_taken = |topic: &Vec<u8>| workers.iter().any(|worker| worker.tasks.as_ref().is_none_or(|tasks| tasks.contains(topic)));
    let unknown: Vec<_> = topics.iter().map(|topic| topic.as_ref().to_vec()).filter(|topic| !is_taken(topic)).collect();
    if !unknown.is_empty() {
        note(format_args!("no attached worker has declared {}: check the spelling", topic_list(&unknown)));
    }
}
