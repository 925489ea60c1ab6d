//! The delivery status of a message, as text.

use std::io::{self, Write};

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TExplanation, TMessageID, TMessageStanding};

use super::escaped;
use super::table::Table;
use crate::failure::Failure;
use crate::stdout::stdout;

/// Prints the explanation of the job that was asked for.
pub(crate) fn print_explanation(job: &JobId, explanation: &TExplanation) -> Result<(), Failure> {
    Ok(write_text(&mut stdout(), job, explanation)?)
}

fn write_text(out: &mut impl Write, job: &JobId, explanation: &TExplanation) -> io::Result<()> {
    let TExplanation { queue_name, id, text, topic, subscriptions, job_i_d, outcome, outcome_reason, .. } = explanation;
    let subject = match id {
        Some(TMessageID { timestamp: Some(timestamp), sequence_i_d: Some(sequence) }) => {
            format!("message {timestamp}:{sequence} of partition {}", job.partition())
        }
        _ => format!("delayed put {job}"),
    };
    let topic = topic.as_ref().map(|topic| format!(", its topic is {}", escaped(topic))).unwrap_or_default();
    writeln!(out, "{subject} of queue {}: {}{topic}", shown(queue_name.as_ref()), shown(text.as_ref()))?;
    if outcome.is_some() {
        let reason = outcome_reason.as_ref().map(|reason| format!(" ({})", escaped(reason.as_bytes()))).unwrap_or_default();
        writeln!(out, "job {}: {}{reason}", shown(job_i_d.as_ref()), shown(outcome.as_ref()))?;
    }
    let standings = subscriptions.as_deref().unwrap_or_default();
    if standings.is_empty() {
        return Ok(());
    }
    writeln!(out)?;
    let mut table = Table::new(&["SUBSCRIBER", "STATE", "OUTCOME", "WHAT IS KNOWN"]);
    for TMessageStanding { subscriber, state, outcome, text, .. } in standings {
        table.row(vec![shown(subscriber.as_ref()), shown(state.as_ref()), shown(outcome.as_ref()), shown(text.as_ref())]);
    }
    table.write(out)?;
    standings.iter().try_for_each(|standing| write_calls(out, standing))
}

fn write_calls(out: &mut impl Write, standing: &TMessageStanding) -> io::Result<()> {
    let calls = standing.calls.as_deref().unwrap_or_default();
    // A single call is not repeated if the subscriber's row has described it.
    let described = usize::from(standing.state.as_deref() != Some("below_checkpoint"));
    if calls.len() <= described {
        return Ok(());
    }
    writeln!(out, "\ncalls to {}:", shown(standing.subscriber.as_ref()))?;
    for call in calls {
        let attempt = call.attempt.unwrap_or_default();
        let result = shown(call.result.as_ref());
        writeln!(out, "  {}  {}  attempt {attempt}: {result}", shown(call.time.as_ref()), shown(call.endpoint.as_ref()))?;
    }
    Ok(())
}

fn shown(field: Option<impl AsRef<[u8]>>) -> String {
    field.map_or_else(|| "-".to_owned(), |text| escaped(text.as_ref()).into_owned())
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::TCallDetails;

    use super::*;

    fn explanation() -> TExplanation {
        let call = |attempt| TCallDetails {
            time: Some("2026-03-29T02:30:00.000Z".into()),
            endpoint: Some("a:1".into()),
            attempt: Some(attempt),
            result: Some("no".into()),
            ..TCallDetails::default()
        };
        let standing = TMessageStanding {
            subscriber: Some("s".into()),
            state: Some("waiting".into()),
            outcome: Some("retrying".into()),
            text: Some("its batch\nhas failed".into()),
            calls: Some(vec![call(1), call(2)]),
            ..TMessageStanding::default()
        };
        TExplanation {
            queue_name: Some("q".into()),
            id: Some(TMessageID::new(7, 8)),
            text: Some("it is stored".into()),
            topic: Some(b"a\xff".to_vec()),
            subscriptions: Some(vec![standing]),
            job_i_d: Some("3-7-8".into()),
            outcome: Some("retrying".into()),
            outcome_reason: Some("paused".into()),
            ..TExplanation::default()
        }
    }

    fn text_of(explanation: &TExplanation) -> String {
        let mut out = Vec::new();
        write_text(&mut out, &"3-7-8".parse().unwrap(), explanation).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn people_read_lines() {
        assert_eq!(
            text_of(&explanation()),
            "message 7:8 of partition 3 of queue q: it is stored, its topic is a\\xff\n\
             job 3-7-8: retrying (paused)\n\n\
             SUBSCRIBER  STATE    OUTCOME   WHAT IS KNOWN\n\
             s           waiting  retrying  its batch\\nhas failed\n\n\
             calls to s:\n  2026-03-29T02:30:00.000Z  a:1  attempt 1: no\n  2026-03-29T02:30:00.000Z  a:1  attempt 2: no\n"
        );
        let bare = TExplanation { topic: None, subscriptions: None, outcome: None, ..explanation() };
        assert_eq!(text_of(&bare), "message 7:8 of partition 3 of queue q: it is stored\n");
    }
}
