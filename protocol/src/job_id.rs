//! The text that identifies a job within its queue.

use std::fmt;
use std::str::FromStr;

use crate::id::MessageId;
use crate::text::trim;

/// A handle has the hexadecimal digits of a due time, a partition and a sequence number.
const HANDLE_DIGITS: usize = 32;
const PARTITION_DIGITS: std::ops::Range<usize> = 12..16;

/// Says where a job is stored, so that finding it needs no index. Its text can be part of a URL without escaping.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum JobId {
    /// Written as `PARTITION-TIMESTAMP-SEQUENCE`.
    Stored { partition: i16, id: MessageId },
    /// Written as the handle of its delayed put. The messages after the put's first one add `.INDEX`.
    Delayed { partition: i16, handle: String, index: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid job id: expected one such as 0-1700000000000-12, or the 32 hexadecimal digits of a delayed job")]
pub struct InvalidJobId;

impl JobId {
    /// The id that enqueueing this message has returned. `stamp` is the value of its `hq-delayed` header.
    #[must_use]
    pub fn of_message(partition: i16, id: MessageId, stamp: Option<&[u8]>) -> Self {
        let delayed = stamp.and_then(|stamp| parse_delayed(std::str::from_utf8(stamp).ok()?));
        delayed.filter(|job| job.partition() == partition).unwrap_or(Self::Stored { partition, id })
    }

    #[must_use]
    pub const fn partition(&self) -> i16 {
        match self {
            Self::Stored { partition, .. } | Self::Delayed { partition, .. } => *partition,
        }
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stored { partition, id } => write!(f, "{partition}-{}-{}", id.timestamp, id.sequence),
            Self::Delayed { handle, index: 0, .. } => f.write_str(handle),
            Self::Delayed { handle, index, .. } => write!(f, "{handle}.{index}"),
        }
    }
}

impl FromStr for JobId {
    type Err = InvalidJobId;

    fn from_str(text: &str) -> Result<Self, InvalidJobId> {
        let text = trim(text);
        parse_stored(text).or_else(|| parse_delayed(text)).ok_or(InvalidJobId)
    }
}

fn parse_stored(text: &str) -> Option<JobId> {
    let (partition, id) = text.split_once('-')?;
    let (timestamp, sequence) = id.split_once('-')?;
    Some(JobId::Stored { partition: number(partition)?, id: MessageId::new(number(timestamp)?, number(sequence)?) })
}

fn parse_delayed(text: &str) -> Option<JobId> {
    let (handle, index) = text.split_once('.').unwrap_or((text, "0"));
    if handle.len() != HANDLE_DIGITS || !handle.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let partition = i16::from_str_radix(handle.get(PARTITION_DIGITS)?, 16).ok()?;
    Some(JobId::Delayed { partition, handle: handle.to_ascii_lowercase(), index: number(index)? })
}

/// Unlike `parse`, this accepts no sign.
fn number<T: FromStr>(text: &str) -> Option<T> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HANDLE: &str = "018bcfe5680000030000000000000007";

    #[test]
    fn an_id_survives_its_text() {
        for text in ["3-1700000000000-12", HANDLE, &format!("{HANDLE}.5")] {
            let job: JobId = text.parse().unwrap();
            assert_eq!((job.partition(), job.to_string().as_str()), (3, text));
        }
    }

    #[test]
    fn a_released_message_keeps_the_id_of_its_put() {
        let stamp = format!("{HANDLE}.0");
        let id = MessageId::new(5, 6);
        assert_eq!(JobId::of_message(3, id, Some(stamp.as_bytes())).to_string(), HANDLE);
        assert_eq!(JobId::of_message(2, id, Some(stamp.as_bytes())).to_string(), "2-5-6");
        assert_eq!(JobId::of_message(3, id, Some(b"\xff")).to_string(), "3-5-6");
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", "1-2", "1-2-3-4", "1-2--3", "+1-2-3", "1-2-32768", "2:3", &HANDLE[1..], &format!("{HANDLE}.")] {
            assert_eq!(text.parse::<JobId>(), Err(InvalidJobId), "{text}");
        }
    }
}
