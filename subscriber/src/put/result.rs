//! The result of `putMessagesForIds`, `publish` or `publishMany`, read without building structs for the ids.

use bytes::Bytes;
use hqueue_protocol::generated::HQueueError;
use hqueue_protocol::rpc::{Method, PublishMany, PutMessagesForIds};
use hqueue_protocol::wire::binary::{self, Binary};
use hqueue_protocol::wire::{Encoding, Kind, Protocol, WireError, read_id, skip};

use super::{PlacedBatch, Published};
use crate::error::Error;

/// Where `count` messages went.
pub(crate) fn read_put_result(body: &Bytes, count: usize) -> Result<PlacedBatch, Error> {
    read_published(body, count).map(|Published { partition, ids, .. }| PlacedBatch { partition, ids })
}

pub(crate) fn read_published(body: &Bytes, count: usize) -> Result<Published, Error> {
    let bad = |reason: String| Error::bad_reply("a put", reason);
    let mut at = 0;
    let placed = match Binary::field(body, &mut at, 0) {
        Ok(Some(field)) if (field.id, field.kind) == (0, Kind::Struct) => {
            read_placed(body, &mut at, count).map_err(|e| bad(e.to_string()))?
        }
        // A refusal, or something that is neither.
        _ => match PutMessagesForIds::decode_result(Protocol::Binary, body).map_err(|e| bad(e.to_string()))? {
            Err(refusal) => return Err(Error::refused(refusal)),
            Ok(_) => return Err(bad("the result is not the first field".to_owned())),
        },
    };
    check_count(placed, count)
}

/// The outcomes of a `publishMany` call whose requests had `counts` messages.
pub(crate) fn read_outcomes(body: &Bytes, counts: &[usize]) -> Result<Vec<Result<Published, HQueueError>>, Error> {
    let bad = |reason: String| Error::bad_reply(PublishMany::NAME, reason);
    let outcomes = match read_successes(body, counts) {
        Ok(Some(results)) => results.into_iter().map(Ok).collect(),
        // Failures are rare, and left to the generated code.
        _ => {
            let outcomes = PublishMany::decode_result(Protocol::Binary, body).map_err(|e| bad(e.to_string()))?;
            let mut read = Vec::new();
            for outcome in outcomes.map_err(Error::refused)? {
                read.push(match outcome.result {
                    Some(result) => {
                        let body = hqueue_protocol::stored::put_result(Protocol::Binary, &result);
                        Ok(read_published(&body.into(), result.ids.map_or(0, |ids| ids.len()))?)
                    }
                    None => Err(outcome.error.unwrap_or_default()),
                });
            }
            read
        }
    };
    if outcomes.len() != counts.len() {
        return Err(bad(format!("{} outcomes for {} requests", outcomes.len(), counts.len())));
    }
    let check = |(outcome, count): (Result<Published, _>, &usize)| match outcome {
        Ok(placed) => check_count(placed, *count).map(Ok),
        refused => Ok(refused),
    };
    outcomes.into_iter().zip(counts).map(check).collect()
}

/// `None` unless the reply consists of one result per request.
fn read_successes(bytes: &[u8], counts: &[usize]) -> Result<Option<Vec<Published>>, WireError> {
    let next = |at: &mut usize| Binary::field(bytes, at, 0).map(|field| field.map(|field| (field.id, field.kind)));
    let (at, mut results) = (&mut 0, Vec::with_capacity(counts.len()));
    if next(at)? != Some((0, Kind::List)) || Binary::list(bytes, at)?.1 as usize != counts.len() {
        return Ok(None);
    }
    for count in counts {
        if next(at)? != Some((1, Kind::Struct)) {
            return Ok(None);
        }
        results.push(read_placed(bytes, at, *count)?);
        if next(at)?.is_some() {
            return Ok(None);
        }
    }
    Ok(Some(results))
}

fn check_count(placed: Published, count: usize) -> Result<Published, Error> {
    if placed.ids.len() == count || placed.handle.is_some() {
        Ok(placed)
    } else {
        Err(Error::bad_reply("a put", format!("{} ids for {count} messages", placed.ids.len())))
    }
}

/// Reads a `TPublishResult`, or a `TPutResult`, which has its first two fields.
fn read_placed(bytes: &[u8], at: &mut usize, count: usize) -> Result<Published, WireError> {
    let mut placed = Published { ids: Vec::with_capacity(count), ..Published::default() };
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I16) => placed.partition = binary::read_i16(bytes, at)?,
            (2, Kind::List) => {
                let (kind, ids) = Binary::list(bytes, at)?;
                if ids > 0 && kind != Kind::Struct {
                    return Err(WireError::BadType(kind.binary_code()));
                }
                for _ in 0..ids {
                    placed.ids.push(read_id(bytes, at)?);
                }
            }
            (3, Kind::Bool) => placed.duplicate = Binary::bool(bytes, at)?,
            (4, Kind::String) => placed.handle = Some(String::from_utf8_lossy(Binary::string(bytes, at)?).into_owned()),
            (5, Kind::I64) => placed.deliver_at_ms = Some(Binary::number(bytes, at, Kind::I64)?),
            (6, Kind::I32) => placed.partitions = Binary::number(bytes, at, Kind::I32)?.try_into().unwrap_or(0),
            (7, Kind::Bool) => placed.forwarded = Binary::bool(bytes, at)?,
            (8, Kind::Bool) => placed.replaced = Binary::bool(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, 2)?,
        }
    }
    Ok(placed)
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::{HQueueError, TMessageID, TPutResult};
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::error::ErrorCode;

    fn encoded(result: Result<TPutResult, HQueueError>) -> Bytes {
        PutMessagesForIds::encode_result(Protocol::Binary, &result).into()
    }

    #[test]
    fn ids_come_in_order() {
        let ids = vec![TMessageID::new(1, 2), TMessageID::new(3, 4)];
        let body = encoded(Ok(TPutResult::new(5, ids)));
        let placed = PlacedBatch { partition: 5, ids: vec![MessageId::new(1, 2), MessageId::new(3, 4)] };
        assert_eq!(read_put_result(&body, 2), Ok(placed));
        let error = read_put_result(&body, 3).unwrap_err();
        assert!(error.may_have_been_carried_out() && error.to_string().contains("2 ids for 3"), "{error}");
    }

    #[test]
    fn outcomes_are_read_with_and_without_failures() {
        use hqueue_protocol::generated::{TPublishOutcome, TPublishResult};
        let result = TPublishResult::new(3, vec![TMessageID::new(5, 6)], false, None, None, 8, true, None);
        let (stored, error) = (TPublishOutcome::new(result, None, None), HQueueError::new(8, "later".to_owned(), 3));
        let read = |outcomes, counts: &[usize]| {
            read_outcomes(&PublishMany::encode_result(Protocol::Binary, &Ok(outcomes)).into(), counts)
        };
        let placed =
            Published { partition: 3, ids: vec![MessageId::new(5, 6)], partitions: 8, forwarded: true, ..Published::default() };
        assert_eq!(read(vec![stored.clone(); 2], &[1, 1]), Ok(vec![Ok(placed.clone()); 2]));
        assert_eq!(
            read(vec![stored.clone(), TPublishOutcome::new(None, error.clone(), 1)], &[1, 1]),
            Ok(vec![Ok(placed), Err(error)])
        );
        for counts in [&[2][..], &[1, 1]] {
            assert!(matches!(read(vec![stored.clone()], counts), Err(Error::Protocol(_))));
        }
    }

    #[test]
    fn refusals_keep_their_code() {
        let error = read_put_result(&encoded(Err(HQueueError::new(7, "full".to_owned(), None))), 1).unwrap_err();
        assert_eq!(error, Error::Refused { code: ErrorCode::NoSpace, message: "full".to_owned() });
        assert!(error.is_retryable() && !error.may_have_been_carried_out());
        let unknown = read_put_result(&encoded(Err(HQueueError::new(99, None, None))), 1).unwrap_err();
        assert_eq!(unknown.code(), Some(ErrorCode::Failed));
    }

    #[test]
    fn no_result_is_an_error() {
        assert!(matches!(read_put_result(&Bytes::from_static(&[0]), 1), Err(Error::Protocol(_))));
    }
}
