//! A producer's call, and what its reply means for each batch.

use bytes::Bytes;
use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::TErrorReason;
use hqueue_protocol::rpc::{Method, Publish, PublishMany};

use super::Published;
use super::args::PutArgs;
use super::lane::Sequenced;
use super::result::{read_outcomes, read_published};
use crate::error::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// One batch without a sequence number, so a retry could store it twice.
    Plain,
    One,
    /// Batches of different partitions.
    Many,
}

impl CallKind {
    pub(super) const fn method(self) -> &'static str {
        match self {
            Self::Plain => PutArgs::METHOD,
            Self::One => Publish::NAME,
            Self::Many => PublishMany::NAME,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Verdict {
    Stored(Published),
    Failed(Error),
    /// Not stored: the broker is too old for `publishMany`.
    LacksMany,
    /// Not stored: the partition's owner is too old for sequence numbers.
    LacksSequences(Error),
}

pub(super) struct Reply {
    pub(super) kind: CallKind,
    pub(super) sent: Vec<Sequenced>,
    pub(super) body: Result<Bytes, ClientError>,
}

impl Reply {
    /// One for each batch.
    pub(super) fn verdicts(&self) -> Vec<Verdict> {
        let counts: Vec<_> = self.sent.iter().map(|sent| sent.batch.args.count() as usize).collect();
        let for_all = match (&self.body, self.kind) {
            (Err(error), CallKind::Many) if error.is_unknown_method() => Verdict::LacksMany,
            (Err(error), CallKind::One) if error.is_unknown_method() => Verdict::LacksSequences(error.clone().into()),
            (Err(error), _) => Verdict::Failed(error.clone().into()),
            (Ok(body), CallKind::Plain | CallKind::One) => {
                read_published(body, counts.iter().sum()).map_or_else(Verdict::Failed, Verdict::Stored)
            }
            (Ok(body), CallKind::Many) => match read_outcomes(body, &counts) {
                Ok(outcomes) => {
                    return outcomes.into_iter().map(|outcome| outcome.map_or_else(refused, Verdict::Stored)).collect();
                }
                Err(error) => Verdict::Failed(error),
            },
        };
        vec![for_all; counts.len()]
    }
}

fn refused(refusal: hqueue_protocol::generated::HQueueError) -> Verdict {
    let is_too_old = refusal.typed_reason() == Some(TErrorReason::OWNER_TOO_OLD);
    let error = Error::refused(refusal);
    if is_too_old { Verdict::LacksSequences(error) } else { Verdict::Failed(error) }
}
