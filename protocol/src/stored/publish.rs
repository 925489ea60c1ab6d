//! What `publish` adds to a put: a key, deduplication and a due time.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

use super::key_header::key_header_bytes;
use super::message::FIELD_DEPTH;
use super::{Naming, PREFIX_LEN, PutBatch, PutError, StoredMessage};
use crate::key::KEY_HEADER;
use crate::limits::{MAX_IDEMPOTENCY_KEY_BYTES, MAX_STORED_MESSAGE_BYTES, MAX_STORED_PUT_BYTES};
use crate::wire::binary::Binary;
use crate::wire::{Encode, Encoding, Field, Kind, WireError, skip};

/// The fields of a `TPublishRequest` other than its messages and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishOptions {
    pub key: Option<Vec<u8>>,
    pub idempotency_key: Option<Vec<u8>>,
    pub deliver_at_ms: Option<i64>,
    pub delay_ms: Option<i64>,
    pub producer_id: Option<Vec<u8>>,
    pub sequence: i64,
    pub pipelined: bool,
    /// With a naming, which only brokers may combine it with, the put is stored only if its name is pending in the partition.
    pub lookup_only: bool,
    /// In `publishMany`, the request follows only the call's earlier ones that have this flag, its partition and its key.
    pub ordered_by_key: bool,
    /// Only between brokers: the partition count by which the partition of an idempotent put was chosen.
    pub partitions: Option<i16>,
    /// Makes the request one of `publishNamed` or `publishNamedMany`. `publishMany` cannot carry it.
    pub naming: Option<Box<Naming>>,
}

impl PublishOptions {
    #[must_use]
    pub const fn is_delayed(&self) -> bool {
        self.deliver_at_ms.is_some() || self.delay_ms.is_some() || self.naming.is_some()
    }

    /// The partition count by which a broker chose the partition of a named or idempotent put.
    #[inline]
    #[must_use]
    pub fn placed_among(&self) -> Option<i16> {
        self.naming.as_ref().map_or(self.partitions, |naming| naming.partitions)
    }

    /// Checks the limits, and that the options can be combined.
    pub fn check(&self, partition: Option<i16>) -> Result<(), String> {
        for (name, id) in [("idempotency key", &self.idempotency_key), ("producer id", &self.producer_id)] {
            if let Some(len) = id.as_ref().map(Vec::len).filter(|len| !(1..=MAX_IDEMPOTENCY_KEY_BYTES).contains(len)) {
                return Err(format!("the {name} has {len} bytes; expected 1 to {MAX_IDEMPOTENCY_KEY_BYTES}"));
            }
        }
        let (has_key, has_producer) = (self.idempotency_key.is_some(), self.producer_id.is_some());
        let naming = self.naming.as_deref();
        if let Some(naming) = naming {
            naming.check(self.key.as_deref().unwrap_or_default())?;
        }
        let has_time = self.deliver_at_ms.is_some() || self.delay_ms.is_some();
        let is_placed = naming.is_some_and(|naming| naming.partitions.is_some());
        let faults = [
            (naming.is_some_and(|naming| !has_time && !naming.is_schedule()), "a name needs a delay, a time or a schedule"),
            (naming.is_some() && (has_key || has_producer), "a name excludes an idempotency key and a producer id"),
            (naming.is_some() && !is_placed && partition.is_some(), "a name excludes a partition; use a key instead"),
            (self.deliver_at_ms.is_some() && self.delay_ms.is_some(), "a delay and a delivery time cannot be combined"),
            (self.delay_ms.is_some_and(i64::is_negative), "the delay is negative"),
            (has_producer && (has_key || self.is_delayed()), "a producer id excludes an idempotency key and a delay"),
            (
                has_producer && (partition.is_none() || self.sequence < 1),
                "a producer id requires a partition and a sequence from 1",
            ),
            (!has_producer && (self.sequence != 0 || self.pipelined), "a sequence requires a producer id"),
            (self.lookup_only && !has_key && !is_placed, "a lookup requires an idempotency key"),
        ];
        faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, fault)| Err(fault.to_owned()))
    }

    /// The hash of the idempotency key or the producer id. It is stored, so it must never change.
    #[must_use]
    pub fn identity(&self) -> Option<u128> {
        self.idempotency_key.as_deref().or(self.producer_id.as_deref()).map(xxh3_128)
    }

    /// A hash of the topics, values, headers and requested due time. It ignores the order of headers, which many Thrift libraries do
    /// not keep. It is stored, so it must never change.
    pub fn content_hash(&self, batch: &PutBatch) -> Result<u64, WireError> {
        self.content_hash_of(batch, |_| true)
    }

    /// Like [`content_hash`](Self::content_hash), with only the headers whose names `counts` accepts.
    pub fn content_hash_of(&self, batch: &PutBatch, mut counts: impl FnMut(&str) -> bool) -> Result<u64, WireError> {
        let due = [self.deliver_at_ms, self.delay_ms].map(|ms| ms.unwrap_or(0).to_be_bytes());
        batch.messages().try_fold(xxh3_64(due.as_flattened()), |hash, message| {
            let (message, mut headers) = (message?, 0u64);
            let add = |name: &str, value: &[u8]| {
                if counts(name) {
                    headers = headers.wrapping_add(xxh3_64_with_seed(value, xxh3_64(name.as_bytes())));
                }
            };
            visit_extras(&message, add, |_| {})?;
            let parts = [hash, xxh3_64(message.topic), xxh3_64(message.value), headers];
            Ok(xxh3_64(parts.map(u64::to_be_bytes).as_flattened()))
        })
    }

    /// Writes the binary arguments of `publish` or `publishNamed` up to the first message. The messages and two zero bytes complete them.
    pub fn write_head(&self, out: &mut Vec<u8>, queue: &[u8], partition: Option<i16>, messages: u32) {
        Binary::write_field(out, Kind::String, 1, 0);
        Binary::write_string(out, queue);
        if let Some(naming) = &self.naming {
            naming.write(out);
        }
        Binary::write_field(out, Kind::Struct, 2, 0);
        self.write_request_head(out, partition, messages);
    }

    /// Writes a binary `TPublishRequest` up to the first message. The messages and one zero byte complete it.
    pub fn write_request_head(&self, out: &mut Vec<u8>, partition: Option<i16>, messages: u32) {
        for (id, bytes) in [(3, &self.key), (4, &self.idempotency_key), (7, &self.producer_id)] {
            if let Some(bytes) = bytes {
                Binary::write_field(out, Kind::String, id, 0);
                Binary::write_string(out, bytes);
            }
        }
        for (id, kind, number) in [
            (2, Kind::I16, partition.map(i64::from)),
            (5, Kind::I64, self.deliver_at_ms),
            (6, Kind::I64, self.delay_ms),
            (8, Kind::I64, Some(self.sequence)),
            (12, Kind::I16, self.partitions.map(i64::from)),
        ] {
            if let Some(number) = number {
                Binary::write_field(out, kind, id, 0);
                Binary::write_number(out, kind, number);
            }
        }
        Binary::write_bool_field(out, self.pipelined, 9, 0);
        Binary::write_bool_field(out, self.lookup_only, 10, 0);
        if self.ordered_by_key {
            Binary::write_bool_field(out, true, 11, 0);
        }
        Binary::write_field(out, Kind::List, 1, 0);
        Binary::write_list(out, Kind::Struct, messages);
    }

    /// Reads or skips one field. Empty and zero values count as absent, because some generated code sends them for unset fields.
    pub(super) fn read_field<E: Encoding>(&mut self, field: Field, args: &[u8], at: &mut usize) -> Result<(), PutError> {
        let bytes = |at: &mut usize| E::string(args, at).map(|bytes| (!bytes.is_empty()).then(|| bytes.to_vec()));
        let number = |at: &mut usize| E::number(args, at, Kind::I64).map(|number| (number != 0).then_some(number));
        let flag = |at: &mut usize| field.inline.map_or_else(|| E::bool(args, at), Ok);
        match (field.id, field.kind) {
            (3, Kind::String) => self.key = bytes(at)?,
            (4, Kind::String) => self.idempotency_key = bytes(at)?,
            (5, Kind::I64) => self.deliver_at_ms = number(at)?,
            (6, Kind::I64) => self.delay_ms = number(at)?,
            (7, Kind::String) => self.producer_id = bytes(at)?,
            (8, Kind::I64) => self.sequence = number(at)?.unwrap_or(0),
            (9, Kind::Bool) => self.pipelined = flag(at)?,
            (10, Kind::Bool) => self.lookup_only = flag(at)?,
            (11, Kind::Bool) => self.ordered_by_key = flag(at)?,
            (12, Kind::I16) => self.partitions = Some(E::i16(args, at)?).filter(|count| *count > 0),
            (1..=11, _) => return Err(PutError::ArgumentKind { field: field.id }),
            _ if field.inline.is_some() => {}
            (_, kind) => skip::<E>(args, at, kind, 2)?,
        }
        Ok(())
    }
}

/// Copies a batch, setting the key header of every message.
pub fn with_key_header(batch: &PutBatch, key: &[u8]) -> Result<PutBatch, PutError> {
    let growth = batch.count().saturating_mul(key_header_bytes(key));
    let mut keyed = PutBatch::with_capacity(batch.count(), batch.byte_len().saturating_add(growth).min(MAX_STORED_PUT_BYTES));
    append_with_key(&mut keyed, batch, key)?;
    Ok(keyed)
}

impl PutBatch {
    /// Appends the messages of `other`, and sets their key header if there is a `key`. After an error, some may have been appended.
    pub fn append(&mut self, other: &Self, key: Option<&[u8]>) -> Result<(), PutError> {
        if let Some(key) = key {
            return append_with_key(self, other, key);
        }
        for message in other.messages() {
            let message = message?;
            self.push_fields(message.topic, message.raw.get(PREFIX_LEN..).unwrap_or_default());
        }
        Ok(())
    }
}

fn append_with_key(keyed: &mut PutBatch, batch: &PutBatch, key: &[u8]) -> Result<(), PutError> {
    let (mut headers, mut unknown) = (Vec::new(), Vec::new());
    for message in batch.messages() {
        let (message, before) = (message?, keyed.byte_len());
        headers.clear();
        unknown.clear();
        visit_extras(&message, |name, value| headers.push((name, value)), |field| unknown.extend_from_slice(field))?;
        headers.retain(|(name, _)| *name != KEY_HEADER);
        headers.push((KEY_HEADER, key));
        keyed.push_with(message.topic, message.value, &headers, &unknown);
        let size = keyed.byte_len();
        if size - before > MAX_STORED_MESSAGE_BYTES {
            return Err(PutError::MessageTooLarge {
                message: keyed.count(),
                size: size - before,
                limit: MAX_STORED_MESSAGE_BYTES,
            });
        }
        if size > MAX_STORED_PUT_BYTES {
            return Err(PutError::PutTooLarge { size, limit: MAX_STORED_PUT_BYTES });
        }
    }
    Ok(())
}

/// Visits the headers and the encoded unknown fields of a validated message.
fn visit_extras<'a>(
    message: &StoredMessage<'a>,
    mut header: impl FnMut(&'a str, &'a [u8]),
    mut unknown: impl FnMut(&'a [u8]),
) -> Result<(), WireError> {
    let (bytes, mut at) = (message.raw, PREFIX_LEN);
    loop {
        let start = at;
        let Some(field) = Binary::field(bytes, &mut at, 0)? else { return Ok(()) };
        if (field.id, field.kind) == (5, Kind::Map) {
            for _ in 0..Binary::map(bytes, &mut at)?.2 {
                let name = std::str::from_utf8(Binary::string(bytes, &mut at)?).unwrap_or_default();
                header(name, Binary::string(bytes, &mut at)?);
            }
            continue;
        }
        skip::<Binary>(bytes, &mut at, field.kind, FIELD_DEPTH)?;
        if !(3..=4).contains(&field.id) {
            unknown(bytes.get(start..at).unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::{Method, Publish};
    use crate::stored::{Headers, read_publish};
    use crate::wire::Protocol;

    fn batch(topic: &str, value: &str, headers: Headers<'_>) -> PutBatch {
        let mut batch = PutBatch::default();
        batch.push_with(topic.as_bytes(), value.as_bytes(), headers, &[3, 0, 9, 42]);
        batch
    }

    #[test]
    fn every_option_survives_the_generated_code_in_both_protocols() {
        let options = PublishOptions {
            key: Some(b"k".into()),
            idempotency_key: Some(b"i".into()),
            deliver_at_ms: Some(5),
            delay_ms: Some(6),
            producer_id: Some(b"p".into()),
            sequence: 8,
            pipelined: true,
            lookup_only: true,
            ordered_by_key: true,
            partitions: None,
            naming: None,
        };
        let mut bytes = Vec::new();
        options.write_head(&mut bytes, b"q", Some(3), 1);
        bytes.extend([batch("t", "v", &[]).messages().next().unwrap().unwrap().raw, &[0, 0]].concat());
        let args = Publish::decode_args(Protocol::Binary, &bytes).unwrap();
        for protocol in [Protocol::Binary, Protocol::Compact] {
            let bytes = Publish::encode_args(protocol, &args);
            let (request, read) = read_publish(protocol, &bytes, 10).unwrap();
            assert_eq!((request.queue, request.partition, request.batch.count(), &read), (&b"q"[..], Some(3), 1, &options));
            (0..bytes.len()).for_each(|len| assert!(read_publish(protocol, &bytes[..len], 10).is_err()));
        }
    }

    #[test]
    fn the_content_hash_ignores_only_the_order_of_headers() {
        let hash = |topic, value, headers: Headers<'_>| PublishOptions::default().content_hash(&batch(topic, value, headers));
        assert_eq!(hash("t", "v", &[("a", b"1"), ("b", b"2")]), hash("t", "v", &[("b", b"2"), ("a", b"1")]));
        assert_ne!(hash("t", "v", &[("a", b"1"), ("b", b"2")]), hash("t", "v", &[("a", b"2"), ("b", b"1")]));
        assert_ne!(hash("t", "vv", &[]), hash("tv", "v", &[]));
    }

    #[test]
    fn the_key_replaces_its_header_and_keeps_everything_else() {
        let keyed = with_key_header(&batch("t", "v", &[(KEY_HEADER, b"old"), ("a", b"1")]), b"new").unwrap();
        assert!(keyed.messages().eq(batch("t", "v", &[("a", b"1"), (KEY_HEADER, b"new")]).messages()));
        assert!(matches!(with_key_header(&keyed, &vec![0; MAX_STORED_MESSAGE_BYTES]), Err(PutError::MessageTooLarge { .. })));
    }
}
