//! The ids that a command gets as arguments, or reads from standard input.

use std::str::FromStr;

use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::text::trim;
use hqueue_protocol::{InvalidJobId, JobId};
use serde::Deserialize;

use crate::failure::Failure;
use crate::input::{Mode, read_lines};
use crate::session::Session;

/// A listed dead letter includes its value, in which a control character takes six bytes.
const MAX_LINE_BYTES: usize = 6 * MAX_REQUEST_BYTES;
/// The title of the column that has the ids in a list.
const ID_TITLE: &str = "JOB_ID";

#[derive(Clone, Debug)]
pub(super) enum JobArgument {
    Id(JobId),
    StandardInput,
}

impl FromStr for JobArgument {
    type Err = InvalidJobId;

    fn from_str(text: &str) -> Result<Self, InvalidJobId> {
        if text == "-" { Ok(Self::StandardInput) } else { text.parse().map(Self::Id) }
    }
}

/// Reads all of the input first, so that a mistake in it changes no job.
pub(super) async fn collect(arguments: &[JobArgument]) -> Result<Vec<JobId>, Failure> {
    let mut jobs = Vec::new();
    for argument in arguments {
        match argument {
            JobArgument::Id(job) => jobs.push(job.clone()),
            JobArgument::StandardInput => {
                jobs.extend(read_standard_input("job ids, or a line of `jobs` or `dlq list --job-ids`", parse_line).await?)
            }
        }
    }
    Ok(jobs)
}

/// `expected` describes a valid line.
pub(super) async fn read_standard_input<T>(expected: &str, parse_line: fn(&str) -> Option<Vec<T>>) -> Result<Vec<T>, Failure> {
    if Session::current().is_some_and(|session| session.reads_commands()) {
        return Err(Failure::usage("standard input holds the shell's commands; give the ids as arguments"));
    }
    let (mut batches, _reader) = read_lines(std::io::stdin(), Mode::Text, MAX_LINE_BYTES);
    let (mut ids, mut numbers) = (Vec::new(), 1_u64..);
    while let Some(lines) = batches.recv().await {
        for (line, number) in lines.map_err(Failure::failed)?.iter().zip(&mut numbers) {
            let invalid = || Failure::failed(format!("line {number}: expected {expected}: nothing was done"));
            ids.extend(parse_line(trim(&String::from_utf8_lossy(line))).ok_or_else(invalid)?);
        }
    }
    Ok(ids)
}

fn parse_line(line: &str) -> Option<Vec<JobId>> {
    #[derive(Deserialize)]
    struct Listed {
        job_id: String,
    }
    if line.starts_with('{') {
        return Some(vec![serde_json::from_str::<Listed>(line).ok()?.job_id.parse().ok()?]);
    }
    let words = line.split([' ', '\t', ',', ';']).map(|word| word.trim_matches('"')).filter(|word| !word.is_empty());
    if let Ok(ids) = words.clone().map(str::parse).collect() {
        return Some(ids);
    } else if words.take(2).any(|word| word.eq_ignore_ascii_case(ID_TITLE)) {
        return Some(Vec::new());
    }
    // A list has the id in its first or second column. A later one, such as a key, may only look like an id.
    let id = line.split('\t').take(2).find_map(|cell| cell.trim_matches('"').parse().ok())?;
    Some(vec![id])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_ids_or_listed_jobs() {
        let ids = |line| parse_line(line).map(|jobs| jobs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "));
        assert_eq!(ids("\"0-17-0\", 1-18-2").unwrap(), "0-17-0 1-18-2");
        for line in [
            "0-17-0\tmail\t1-18-2",
            "\"0-17-0\"\t\"mail\"",
            "running\t0-17-0\tmail\t1-18-2",
            r#"{"job_id":"0-17-0","key":"1-18-2"}"#,
        ] {
            assert_eq!(ids(line).unwrap(), "0-17-0", "{line}");
        }
        for line in ["", "JOB_ID\tTASK", "STATE\tJOB_ID", "job_id"] {
            assert_eq!(ids(line).unwrap(), "", "{line}");
        }
        for line in ["17:0", "0-17-0 and", "{}", "a\tb\t0-17-0"] {
            assert_eq!(ids(line), None, "{line}");
        }
    }
}
