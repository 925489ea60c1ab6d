//! Commands to suggest for the words of other job queues. For those, the command with the nearest spelling is the wrong one.

use hqueue_protocol::text::is_keyword;

/// What the user may want to do, and the command for it.
type Suggestion = (&'static str, &'static str);

const BY_WORD: &[(&[&str], &[Suggestion])] = &[
    (
        &["requeue", "redrive"],
        &[
            ("retry a job", "retry QUEUE JOB_ID"),
            ("retry the dead jobs of a task", "retry QUEUE --task TASK"),
            ("repeat a job that has succeeded", "resend QUEUE SUBSCRIBER JOB_ID"),
        ],
    ),
    (&["revoke"], &[("cancel a job", "cancel QUEUE JOB_ID")]),
    (&["enqueue"], &[("enqueue a job", "put QUEUE --task TASK JSON")]),
    (&["task", "tasks", "worker", "workers"], &[("list the tasks and workers of a queue", "status QUEUE")]),
    (&["schedule", "schedules", "cron"], &[("list the schedules of a queue", "delayed list QUEUE --schedules")]),
];

/// Returns the tips for an unknown command, with `prefix` before each command that they name.
pub(crate) fn suggestions(word: &str, prefix: &str) -> Option<Vec<String>> {
    let (_, found) = BY_WORD.iter().find(|(words, _)| words.iter().any(|known| is_keyword(word, known)))?;
    Some(found.iter().map(|(purpose, command)| format!("to {purpose}, use '{prefix}{command}'")).collect())
}

#[cfg(test)]
mod tests {
    use super::BY_WORD;
    use crate::table::command_line;

    const DELAYED_JOB: &str = "018bcfe5680000000000000000000001";

    #[test]
    fn every_suggested_command_is_valid() {
        for (_, command) in BY_WORD.iter().flat_map(|(_, suggestions)| suggestions.iter()) {
            let line = format!("hqueue {command}").replace("JOB_ID", DELAYED_JOB);
            if let Err(error) = command_line().try_get_matches_from(line.split(' ')) {
                panic!("{line}: {error}");
            }
        }
    }
}
