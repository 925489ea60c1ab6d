//! What is stored about a pending put apart from its messages. Numbers are big-endian.
//!
//! ```text
//! entry    messages (4), bytes (4), kind (1), for kind 3 a time (8),
//!          if the kind has the bit 0x40: the due time that a suspended schedule keeps (8) and the time of its suspension (8),
//!          a label if the kind has the bit 0x80, topic of the first message
//! label    length (2) and name, length (2) and key, rule (1), and for rules 1 and 2: start (1) and its number (8)
//! rule     0: none    1: interval (8)    2: length (2) and expression, length (2) and zone
//! start    0: now    1: after a delay    2: at a time
//! ```

use bytes::{Buf, BufMut};

use super::handle::Handle;
use super::last_run::LastRun;
use super::name::PutName;
use super::recurrence::{Recurrence, Start};

const HAS_LABEL: u8 = 0x80;
const IS_SUSPENDED: u8 = 0x40;

/// A pending put, without its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedPut {
    pub handle: Handle,
    pub messages: u32,
    pub bytes: u32,
    /// The topic of the first message.
    pub topic: Vec<u8>,
    pub(super) kind: Kind,
    pub(super) label: Option<Box<Label>>,
    /// It has a row of its own, which a release does not read.
    pub(super) last_run: Option<LastRun>,
    pub(super) suspension: Option<Suspension>,
}

/// A suspended schedule has a position that never comes due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Suspension {
    /// The due time of its former position.
    pub(super) due_ms: i64,
    pub(super) since_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Absolute,
    /// Some of its messages have entered the partition, and the counts exclude them.
    Partial,
    /// Its due time was computed from a delay, and so depends on the broker's clock.
    Relative,
    /// A schedule whose next occurrence after this time is yet to be computed. A later due time is that of the next attempt. Any
    /// other is tentative, as the `review` module explains.
    Unplanned(i64),
}

/// What a named put has beyond an unnamed one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) name: PutName,
    pub(super) timing: Option<Timing>,
}

/// The timing of a schedule, as it was declared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Timing {
    pub(super) recurrence: Recurrence,
    pub(super) start: Start,
}

impl DelayedPut {
    #[must_use]
    pub fn name(&self) -> Option<&PutName> {
        self.label.as_ref().map(|label| &label.name)
    }

    /// `None` unless the put is a schedule.
    #[must_use]
    pub fn recurrence(&self) -> Option<&Recurrence> {
        self.timing().map(|timing| &timing.recurrence)
    }

    /// `None` unless the put is a schedule whose last run is known.
    #[must_use]
    pub const fn last_run(&self) -> Option<LastRun> {
        self.last_run
    }

    /// That of its handle, unless it is suspended.
    #[must_use]
    pub fn due_ms(&self) -> i64 {
        self.suspension.map_or(self.handle.due_ms, |suspension| suspension.due_ms)
    }

    /// `None` unless the put is a schedule that the workers' code no longer declares.
    #[must_use]
    pub fn suspended_at_ms(&self) -> Option<i64> {
        self.suspension.map(|suspension| suspension.since_ms)
    }

    pub(super) fn timing(&self) -> Option<&Timing> {
        self.label.as_ref()?.timing.as_ref()
    }

    pub(super) const fn is_unplanned(&self) -> bool {
        matches!(self.kind, Kind::Unplanned(_))
    }

    pub(super) fn is_tentative(&self) -> bool {
        matches!(self.kind, Kind::Unplanned(after_ms) if self.due_ms() <= after_ms)
    }

    pub(super) fn decode(handle: Handle, mut entry: &[u8]) -> Option<Self> {
        let messages = entry.try_get_u32().ok()?;
        let bytes = entry.try_get_u32().ok()?;
        let flags = entry.try_get_u8().ok()?;
        let kind = match flags & !(HAS_LABEL | IS_SUSPENDED) {
            0 => Kind::Absolute,
            1 => Kind::Partial,
            2 => Kind::Relative,
            3 => Kind::Unplanned(entry.try_get_i64().ok()?),
            _ => return None,
        };
        let suspension = match flags & IS_SUSPENDED {
            0 => None,
            _ => Some(Suspension { due_ms: entry.try_get_i64().ok()?, since_ms: entry.try_get_i64().ok()? }),
        };
        let label = if flags & HAS_LABEL == 0 { None } else { Some(Box::new(Label::decode(&mut entry)?)) };
        Some(Self { handle, messages, bytes, topic: entry.to_vec(), kind, label, last_run: None, suspension })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(17 + self.topic.len() + self.label.as_ref().map_or(0, |label| label.byte_len()));
        out.put_u32(self.messages);
        out.put_u32(self.bytes);
        let kind = match self.kind {
            Kind::Absolute => 0,
            Kind::Partial => 1,
            Kind::Relative => 2,
            Kind::Unplanned(_) => 3,
        };
        let has_label = if self.label.is_some() { HAS_LABEL } else { 0 };
        let is_suspended = if self.suspension.is_some() { IS_SUSPENDED } else { 0 };
        out.put_u8(kind | has_label | is_suspended);
        if let Kind::Unplanned(after_ms) = self.kind {
            out.put_i64(after_ms);
        }
        if let Some(Suspension { due_ms, since_ms }) = self.suspension {
            out.put_i64(due_ms);
            out.put_i64(since_ms);
        }
        if let Some(label) = &self.label {
            label.encode(&mut out);
        }
        out.put_slice(&self.topic);
        out
    }
}

impl Label {
    /// An upper bound of the encoded size.
    pub(super) fn byte_len(&self) -> usize {
        let texts = match self.timing.as_ref().map(|timing| &timing.recurrence) {
            Some(Recurrence::Cron { expression, zone }) => expression.len() + zone.len(),
            _ => 0,
        };
        24 + self.name.name().len() + self.name.key().len() + texts
    }

    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let name = PutName::new(get_text(bytes)?, get_bytes(bytes)?).ok()?;
        let recurrence = match bytes.try_get_u8().ok()? {
            0 => return Some(Self { name, timing: None }),
            1 => Recurrence::Every { ms: bytes.try_get_i64().ok().filter(|ms| *ms > 0)? },
            2 => Recurrence::Cron { expression: get_text(bytes)?, zone: get_text(bytes)? },
            _ => return None,
        };
        let start = match (bytes.try_get_u8().ok()?, bytes.try_get_i64().ok()?) {
            (0, _) => Start::Now,
            (1, delay_ms) => Start::After(delay_ms),
            (2, at_ms) => Start::At(at_ms),
            _ => return None,
        };
        Some(Self { name, timing: Some(Timing { recurrence, start }) })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.name.name().as_bytes());
        put_bytes(out, self.name.key());
        let Some(Timing { recurrence, start }) = &self.timing else { return out.put_u8(0) };
        match recurrence {
            Recurrence::Every { ms } => {
                out.put_u8(1);
                out.put_i64(*ms);
            }
            Recurrence::Cron { expression, zone } => {
                out.put_u8(2);
                put_bytes(out, expression.as_bytes());
                put_bytes(out, zone.as_bytes());
            }
        }
        let (kind, number) = match *start {
            Start::Now => (0, 0),
            Start::After(delay_ms) => (1, delay_ms),
            Start::At(at_ms) => (2, at_ms),
        };
        out.put_u8(kind);
        out.put_i64(number);
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u16(u16::try_from(bytes.len()).unwrap_or(u16::MAX));
    out.put_slice(bytes);
}

fn get_bytes(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let len = usize::from(bytes.try_get_u16().ok()?);
    bytes.split_off(..len).map(<[u8]>::to_vec)
}

fn get_text(bytes: &mut &[u8]) -> Option<String> {
    String::from_utf8(get_bytes(bytes)?).ok()
}

/// For sizes and counts that [`MAX_PUT_BYTES`](super::MAX_PUT_BYTES) bounds.
pub(super) fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_back_and_a_label_that_is_cut_off_is_rejected() {
        let handle = Handle::last_before(5);
        let name = PutName::new("é".to_owned(), vec![0, 255]).unwrap();
        let cron = Recurrence::Cron { expression: "0 9 * * *".to_owned(), zone: "UTC".to_owned() };
        for (kind, timing) in [
            (Kind::Relative, None),
            (Kind::Absolute, Some(Timing { recurrence: Recurrence::Every { ms: 1000 }, start: Start::After(7) })),
            (Kind::Absolute, Some(Timing { recurrence: cron.clone(), start: Start::Now })),
            (Kind::Unplanned(9), Some(Timing { recurrence: cron, start: Start::At(8) })),
        ] {
            let label = Some(Box::new(Label { name: name.clone(), timing }));
            for suspension in [None, Some(Suspension { due_ms: 3, since_ms: 2 })] {
                let label = label.clone();
                let put =
                    DelayedPut { handle, messages: 1, bytes: 90, topic: b"t".to_vec(), kind, label, last_run: None, suspension };
                let entry = put.encode();
                assert_eq!(DelayedPut::decode(handle, &entry), Some(put));
                assert!((0..entry.len() - 1).all(|len| DelayedPut::decode(handle, &entry[..len]).is_none()));
            }
        }
    }
}
