//! The delivery status of a message, as text.

use std::io::{self, Write};

use hqueue::{CallDetails, Explanation};

use super::escaped;
use super::table::Table;
use crate::failure::Failure;
use crate::stdout::stdout;

/// `explain`.
pub(crate) fn print_explanation(explanation: &Explanation) -> Result<(), Failure> {
    Ok(write_text(&mut stdout(), explanation)?)
}

fn write_text(out: &mut impl Write, explanation: &Explanation) -> io::Result<()> {
    let Explanation { queue, partition, id, text, topic, subscriptions, .. } = explanation;
    let topic = topic.as_ref().map(|topic| format!(", its topic is {}", escaped(topic))).unwrap_or_default();
    writeln!(out, "message {id} of partition {partition} of queue {queue}: {}{topic}", escaped(text.as_bytes()))?;
    if subscriptions.is_empty() {
        return Ok(());
    }
    writeln!(out)?;
    let mut table = Table::new(&["SUBSCRIBER", "STATE", "WHAT IS KNOWN"]);
    for s in subscriptions {
        table.row(vec![s.subscriber.clone(), s.state.clone(), escaped(s.text.as_bytes()).into_owned()]);
    }
    table.write(out)?;
    // A single call, which is all that the line above tells, is not told twice.
    for s in subscriptions.iter().filter(|s| s.calls.len() > usize::from(s.state != "below_checkpoint")) {
        writeln!(out, "\ncalls to {}:", s.subscriber)?;
        for call in &s.calls {
            let CallDetails { time, endpoint, attempt, result } = call;
            writeln!(out, "  {time}  {endpoint}  attempt {attempt}: {}", escaped(result.as_bytes()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use hqueue::{MessageId, MessageStanding};

    use super::*;

    fn explanation() -> Explanation {
        let call = |attempt, result: &str| CallDetails {
            time: "2026-03-29T02:30:00.000Z".to_owned(),
            endpoint: "a:1".to_owned(),
            attempt,
            result: result.to_owned(),
        };
        let standing = MessageStanding {
            subscriber: "s".to_owned(),
            state: "waiting".to_owned(),
            reason: Some("retrying".to_owned()),
            text: "its batch\nhas failed".to_owned(),
            behind: Some(MessageId::new(5, 6)),
            ahead: Some(2),
            calls: vec![call(1, "no"), call(2, "no")],
            ..MessageStanding::default()
        };
        Explanation {
            queue: "q".to_owned(),
            partition: 3,
            id: MessageId::new(7, 8),
            state: "stored".to_owned(),
            text: "it is stored".to_owned(),
            topic: Some(b"a\xff".to_vec().into()),
            subscriptions: vec![standing],
        }
    }

    #[test]
    fn people_read_lines() {
        let mut out = Vec::new();
        write_text(&mut out, &explanation()).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "message 7:8 of partition 3 of queue q: it is stored, its topic is a\\xff\n\n\
             SUBSCRIBER  STATE    WHAT IS KNOWN\n\
             s           waiting  its batch\\nhas failed\n\n\
             calls to s:\n  2026-03-29T02:30:00.000Z  a:1  attempt 1: no\n  2026-03-29T02:30:00.000Z  a:1  attempt 2: no\n"
        );
        let mut out = Vec::new();
        write_text(&mut out, &Explanation { topic: None, subscriptions: Vec::new(), ..explanation() }).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "message 7:8 of partition 3 of queue q: it is stored\n");
    }
}
