//! The ids of dead letters, from the command line and from standard input.

use std::collections::BTreeSet;
use std::str::FromStr;

use hqueue::{DeadLetter, MessageId};
use hqueue_protocol::JobId;
use serde::Deserialize;

use crate::command::job_ids::read_standard_input;
use crate::command::message_argument::IdOrJob;
use crate::failure::Failure;

const EXPECTED: &str = "ids such as 1700000000000:12, job ids, or a line that dlq list printed";

/// An id, and its partition if that was given.
pub(super) type Named = (MessageId, Option<i16>);

/// The dead letters that were asked for.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    pub(super) named: BTreeSet<Named>,
    /// These job ids do not contain a message id.
    pub(super) delayed_jobs: BTreeSet<String>,
}

impl Wanted {
    pub(super) fn contains(&self, DeadLetter { message, .. }: &DeadLetter) -> bool {
        [None, Some(message.partition)].into_iter().any(|partition| self.named.contains(&(message.id, partition)))
            || self.delayed_jobs.contains(&message.job_id())
    }
}

/// A message id or a job id, and the partition that its line has.
type Entry = (IdOrJob, Option<i16>);

#[derive(Clone, Debug)]
pub(super) enum IdArgument {
    Id(IdOrJob),
    StandardInput,
}

impl FromStr for IdArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "-" { Ok(Self::StandardInput) } else { text.parse().map(Self::Id) }
    }
}

/// `partition` applies to every id that has none.
pub(super) async fn collect(arguments: &[IdArgument], partition: Option<i16>) -> Result<Wanted, Failure> {
    let mut named = Vec::new();
    for argument in arguments {
        match argument {
            IdArgument::Id(id) => named.push((id.clone(), None)),
            IdArgument::StandardInput => named.extend(read_standard_input(EXPECTED, parse_line).await?),
        }
    }
    let mut wanted = Wanted::default();
    for (entry, own) in named {
        match entry {
            IdOrJob::Id(id) => wanted.named.insert((id, agreed_partition(id, own, partition)?)),
            IdOrJob::Job(_) => match entry.in_partition(partition)? {
                JobId::Stored { partition, id } => wanted.named.insert((id, Some(partition))),
                delayed => wanted.delayed_jobs.insert(delayed.to_string()),
            },
        };
    }
    Ok(wanted)
}

fn agreed_partition(id: MessageId, own: Option<i16>, given: Option<i16>) -> Result<Option<i16>, Failure> {
    match own.zip(given) {
        Some((own, given)) if own != given => {
            Err(Failure::failed(format!("{id} is listed in partition {own}, but --partition is {given}: nothing was done")))
        }
        _ => Ok(own.or(given)),
    }
}

fn parse_line(line: &str) -> Option<Vec<Entry>> {
    #[derive(Deserialize)]
    struct Listed {
        partition: Option<i16>,
        id: String,
    }
    if line.starts_with('{') {
        let listed: Listed = serde_json::from_str(line).ok()?;
        return Some(vec![(listed.id.parse().ok()?, listed.partition)]);
    }
    // With --job-ids, a line of the list has the job id, the attempts, the error and the topic. Its value may be empty.
    if let [job, attempts, _, _, ..] = line.split('\t').collect::<Vec<_>>()[..]
        && let (Ok(job), Ok(_)) = (job.parse(), attempts.parse::<u32>())
    {
        return Some(vec![(IdOrJob::Job(job), None)]);
    }
    // In the text form of the list, only the first two columns identify the dead letter.
    let is_listed = line.split('\t').nth(2).is_some_and(|attempts| attempts.parse::<u32>().is_ok());
    let words = line.split([' ', '\t', ',']).filter(|word| !word.is_empty()).take(if is_listed { 2 } else { usize::MAX });
    let (mut words, mut named) = (words.map(|word| word.trim_matches('"')), Vec::new());
    while let Some(word) = words.next() {
        named.push(match word.parse() {
            Ok(partition) => (words.next()?.parse().ok()?, Some(partition)),
            Err(_) => (word.parse().ok()?, None),
        });
    }
    Some(named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_ids_or_listed_dead_letters() {
        let a = || IdOrJob::Id(MessageId::new(17, 0));
        let b = IdOrJob::Id(MessageId::new(18, 1));
        assert_eq!(parse_line(""), Some(vec![]));
        assert_eq!(parse_line("\"17:0\", 18:1"), Some(vec![(a(), None), (b, None)]));
        for line in ["3 17:0", "3\t17:0\t2\terror 18:1\ttopic\t18:1", r#"{"partition":3,"id":"17:0","value":"18:1"}"#] {
            assert_eq!(parse_line(line), Some(vec![(a(), Some(3))]), "{line}");
        }
        let job = IdOrJob::Job("3-17-0".parse().unwrap());
        assert_eq!(parse_line("3-17-0\t2\t18:1\ttopic"), Some(vec![(job, None)]));
        for line in ["3", "null", "17:0 and", "{", "{}", "1700000000000"] {
            assert_eq!(parse_line(line), None, "{line}");
        }
    }
}
