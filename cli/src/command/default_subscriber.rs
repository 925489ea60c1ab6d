//! Chooses the subscriber for a command on jobs that names none.

use hqueue::Admin;

use crate::failure::Failure;

/// The subscribers that workers share, in the order in which they are preferred.
const FOR_WORKERS: [&str; 2] = ["tasks", "celery"];
/// The subscribers that an error names.
const MAX_LISTED: usize = 10;

/// The queue's `tasks`, `celery` or only subscriber. Without any, it is the one that its first worker adds.
pub(super) async fn or_default(admin: &Admin, queue: &str, given: Option<String>) -> Result<String, Failure> {
    if let Some(name) = given {
        return Ok(name);
    }
    let mut names: Vec<String> = admin.list_subscribers(queue).await?.into_iter().map(|status| status.name).collect();
    let is_usual = |name: &&str| names.is_empty() || names.iter().any(|known| known == name);
    if let Some(name) = FOR_WORKERS.into_iter().find(is_usual) {
        return Ok(name.to_owned());
    } else if let [only] = &names[..] {
        return Ok(only.clone());
    }
    let more = if names.len() > MAX_LISTED { " and others" } else { "" };
    names.truncate(MAX_LISTED);
    Err(Failure::Usage(format!("queue {queue} has several subscribers, so name one: {}{more}", names.join(", "))))
}
