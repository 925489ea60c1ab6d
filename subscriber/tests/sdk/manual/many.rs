use hqueue::tasks::{EnqueueManyError, Task, Tasks};

#[derive(serde::Serialize)]
struct Mail {
    to: String,
}

const SEND_MAIL: Task<Mail> = Task::new("send_mail");

pub async fn send_newsletter(tasks: &Tasks, readers: &[String]) -> Result<usize, EnqueueManyError> {
    tasks.enqueue_many(readers.iter().map(|to| SEND_MAIL.job(&Mail { to: to.clone() }))).await
}
