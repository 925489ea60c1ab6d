//! What `publishNamed` adds to `publish`: a name, and perhaps a schedule.

use std::ops::RangeInclusive;

use crate::limits::{MAX_NAMED_KEY_BYTES, MAX_PUBLISH_REQUESTS, MAX_PUT_NAME_BYTES};
use crate::wire::binary::Binary;
use crate::wire::compact::Compact;
use crate::wire::{Encode, Encoding, Kind, Protocol, WireError, skip};

/// The header that carries the name of a released put.
pub const NAME_HEADER: &str = "hq-name";
/// The header that carries the due time of a schedule's occurrence, in RFC 3339 with milliseconds.
pub const DUE_HEADER: &str = "hq-due";

const ARGUMENT: i16 = 3;
/// Each occurrence costs three synced writes, and no delay is longer than 366 days.
const EVERY_MS: RangeInclusive<i64> = 1000..=366 * 86_400_000;
/// The encoded size of the argument without its texts.
const OVERHEAD_BYTES: usize = 48;

/// The fields of a `TNaming`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Naming {
    pub name: String,
    pub keep_pending: bool,
    pub cron: Option<String>,
    pub time_zone: Option<String>,
    pub every_ms: Option<i64>,
    /// The partition count by which a broker has chosen the request's partition.
    pub partitions: Option<i16>,
}

#[derive(Debug, thiserror::Error)]
pub enum BadNaming {
    #[error("the naming cannot be read: {0}")]
    Malformed(#[from] WireError),
    #[error("the argument naming is missing")]
    Missing,
    #[error("field {0} of the naming has the wrong type")]
    FieldKind(i16),
    #[error("a name, a cron expression and a time zone must be UTF-8")]
    NotText(#[from] std::str::Utf8Error),
}

impl Naming {
    #[must_use]
    pub const fn is_schedule(&self) -> bool {
        self.cron.is_some() || self.every_ms.is_some()
    }

    /// Checks the limits of a name and its key.
    pub fn check_name(name: &str, key: &[u8]) -> Result<(), String> {
        if !(1..=MAX_PUT_NAME_BYTES).contains(&name.len()) {
            return Err(format!("the name has {} bytes; expected 1 to {MAX_PUT_NAME_BYTES}", name.len()));
        }
        if key.len() > MAX_NAMED_KEY_BYTES {
            return Err(format!("the key of a named put has {} bytes; the limit is {MAX_NAMED_KEY_BYTES}", key.len()));
        }
        Ok(())
    }

    /// Checks everything except the meaning of the expression and the zone, which the broker decides.
    pub(super) fn check(&self, key: &[u8]) -> Result<(), String> {
        let faults = [
            (self.name.is_empty() && self.is_schedule(), "a schedule needs a name"),
            (self.cron.is_some() && self.every_ms.is_some(), "a cron expression and an interval cannot be combined"),
            (self.time_zone.is_some() && self.cron.is_none(), "a time zone needs a cron expression"),
            (self.cron.as_deref() == Some(""), "the cron expression is empty"),
            (self.time_zone.as_deref() == Some(""), "the time zone is empty"),
            (self.every_ms.is_some_and(|ms| !EVERY_MS.contains(&ms)), "the interval of a schedule must be from 1s to 366d"),
        ];
        match faults.into_iter().find(|(applies, _)| *applies) {
            Some((_, fault)) => Err(fault.to_owned()),
            None => Self::check_name(&self.name, key),
        }
    }

    /// An upper bound of what the naming adds to the arguments of `publish`.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        OVERHEAD_BYTES + self.name.len() + self.cron.iter().chain(&self.time_zone).map(String::len).sum::<usize>()
    }

    /// Writes the argument in the binary protocol.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        Binary::write_field(out, Kind::Struct, ARGUMENT, 0);
        self.write_fields(out);
    }

    /// Writes the last argument of `publishNamedMany` in the binary protocol.
    pub fn write_many(out: &mut Vec<u8>, namings: &[Self]) {
        Binary::write_field(out, Kind::List, ARGUMENT, 0);
        Binary::write_list(out, Kind::Struct, u32::try_from(namings.len()).unwrap_or(u32::MAX));
        for naming in namings {
            naming.write_fields(out);
        }
    }

    fn write_fields(&self, out: &mut Vec<u8>) {
        for (id, text) in [(1, Some(&self.name)), (3, self.cron.as_ref()), (4, self.time_zone.as_ref())] {
            if let Some(text) = text {
                Binary::write_field(out, Kind::String, id, 0);
                Binary::write_string(out, text.as_bytes());
            }
        }
        Binary::write_bool_field(out, self.keep_pending, 2, 0);
        for (id, kind, number) in [(5, Kind::I64, self.every_ms), (6, Kind::I16, self.partitions.map(i64::from))] {
            if let Some(number) = number {
                Binary::write_field(out, kind, id, 0);
                Binary::write_number(out, kind, number);
            }
        }
        Binary::write_end(out);
    }

    /// Reads the naming from the arguments of `publishNamed`. [`read_publish`](super::read_publish) reads the other two.
    pub fn read(protocol: Protocol, args: &[u8]) -> Result<Self, BadNaming> {
        match protocol {
            Protocol::Binary => Self::find::<Binary>(args),
            Protocol::Compact => Self::find::<Compact>(args),
        }
    }

    /// Reads the namings from the arguments of `publishNamedMany`. [`read_publish_many`](super::read_publish_many) reads the other two.
    /// Both stop after the first element beyond [`MAX_PUBLISH_REQUESTS`].
    pub fn read_many(protocol: Protocol, args: &[u8]) -> Result<Vec<Self>, BadNaming> {
        match protocol {
            Protocol::Binary => Self::find_many::<Binary>(args),
            Protocol::Compact => Self::find_many::<Compact>(args),
        }
    }

    fn find<E: Encoding>(args: &[u8]) -> Result<Self, BadNaming> {
        Self::read_fields::<E>(args, &mut Self::offset::<E>(args, Kind::Struct)?)
    }

    fn find_many<E: Encoding>(args: &[u8]) -> Result<Vec<Self>, BadNaming> {
        let mut at = Self::offset::<E>(args, Kind::List)?;
        let (element, count) = E::list(args, &mut at)?;
        if count > 0 && element != Kind::Struct {
            return Err(BadNaming::Missing);
        }
        (0..count).take(MAX_PUBLISH_REQUESTS + 1).map(|_| Self::read_fields::<E>(args, &mut at)).collect()
    }

    /// Where the value of the argument starts.
    fn offset<E: Encoding>(args: &[u8], kind: Kind) -> Result<usize, BadNaming> {
        let mut at = 0;
        let mut last = 0;
        while let Some(field) = E::field(args, &mut at, last)? {
            last = field.id;
            if (field.id, field.kind) == (ARGUMENT, kind) {
                return Ok(at);
            }
            if field.inline.is_none() {
                skip::<E>(args, &mut at, field.kind, 1)?;
            }
        }
        Err(BadNaming::Missing)
    }

    /// Empty and zero values count as absent, because some generated code sends them for unset fields.
    fn read_fields<E: Encoding>(args: &[u8], at: &mut usize) -> Result<Self, BadNaming> {
        let text = |at: &mut usize| -> Result<Option<String>, BadNaming> {
            let text = std::str::from_utf8(E::string(args, at)?)?;
            Ok((!text.is_empty()).then(|| text.to_owned()))
        };
        let mut naming = Self::default();
        let mut last = 0;
        while let Some(field) = E::field(args, at, last)? {
            last = field.id;
            match (field.id, field.kind) {
                (1, Kind::String) => naming.name = text(at)?.unwrap_or_default(),
                (2, Kind::Bool) => naming.keep_pending = field.inline.map_or_else(|| E::bool(args, at), Ok)?,
                (3, Kind::String) => naming.cron = text(at)?,
                (4, Kind::String) => naming.time_zone = text(at)?,
                (5, Kind::I64) => naming.every_ms = Some(E::number(args, at, Kind::I64)?).filter(|ms| *ms != 0),
                (6, Kind::I16) => naming.partitions = Some(E::i16(args, at)?).filter(|count| *count > 0),
                (1..=6, _) => return Err(BadNaming::FieldKind(field.id)),
                _ if field.inline.is_some() => {}
                (_, kind) => skip::<E>(args, at, kind, 2)?,
            }
        }
        Ok(naming)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::TNaming;
    use crate::rpc::{Method, PublishNamed};
    use crate::stored::{PublishOptions, read_publish};

    fn options(naming: Naming) -> PublishOptions {
        PublishOptions { naming: Some(Box::new(naming)), ..PublishOptions::default() }
    }

    fn hourly() -> Naming {
        Naming { name: "é".to_owned(), every_ms: Some(3_600_000), ..Naming::default() }
    }

    #[test]
    fn every_field_survives_the_generated_code_in_both_protocols() {
        let naming =
            Naming { keep_pending: true, cron: Some("c".into()), time_zone: Some("z".into()), partitions: Some(7), ..hourly() };
        let mut plain = Vec::new();
        PublishOptions::default().write_head(&mut plain, b"q", None, 0);
        let mut bytes = Vec::new();
        options(naming.clone()).write_head(&mut bytes, b"q", None, 0);
        assert!(bytes.len() <= plain.len() + naming.encoded_len());
        bytes.extend([0, 0]);
        let mut args = PublishNamed::decode_args(Protocol::Binary, &bytes).unwrap();
        for protocol in [Protocol::Binary, Protocol::Compact] {
            let bytes = PublishNamed::encode_args(protocol, &args);
            assert_eq!(Naming::read(protocol, &bytes).unwrap(), naming);
            assert_eq!(read_publish(protocol, &bytes, 10).unwrap().0.queue, b"q");
            (0..bytes.len() - 1).for_each(|len| assert!(Naming::read(protocol, &bytes[..len]).is_err()));
        }
        args.naming = TNaming::default();
        assert_eq!(
            Naming::read(Protocol::Binary, &PublishNamed::encode_args(Protocol::Binary, &args)).unwrap(),
            Naming::default()
        );
    }

    #[test]
    fn options_that_do_not_fit_together_are_rejected() {
        assert_eq!(options(hourly()).check(None), Ok(()));
        for (options, fault) in [
            (options(Naming { name: String::new(), ..hourly() }), "needs a name"),
            (options(Naming { name: "n".repeat(256), ..hourly() }), "256 bytes"),
            (options(Naming { every_ms: None, ..hourly() }), "needs a delay"),
            (options(Naming { every_ms: Some(999), ..hourly() }), "from 1s"),
            (options(Naming { cron: Some("* * * * *".into()), ..hourly() }), "cannot be combined"),
            (options(Naming { time_zone: Some("UTC".into()), ..hourly() }), "needs a cron"),
            (PublishOptions { key: Some(vec![0; 1025]), ..options(hourly()) }, "1025 bytes"),
            (PublishOptions { idempotency_key: Some(vec![0]), ..options(hourly()) }, "excludes"),
            (PublishOptions { lookup_only: true, ..options(hourly()) }, "lookup"),
        ] {
            assert!(options.check(None).unwrap_err().contains(fault), "{fault}");
        }
        assert!(options(hourly()).check(Some(0)).unwrap_err().contains("partition"));
    }
}
