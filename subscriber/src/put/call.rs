//! A producer's call, and what its reply means for each batch.

use bytes::Bytes;
use hqueue_protocol::client::ClientError;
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

pub(super) struct Reply {
    pub(super) kind: CallKind,
    pub(super) sent: Vec<Sequenced>,
    pub(super) body: Result<Bytes, ClientError>,
}

impl Reply {
    /// One for each batch.
    pub(super) fn results(&self) -> Vec<Result<Published, Error>> {
        let counts: Vec<_> = self.sent.iter().map(|sent| sent.batch.args.count() as usize).collect();
        let for_all = match (&self.body, self.kind) {
            (Err(error), _) => Err(error.clone().into()),
            (Ok(body), CallKind::Plain | CallKind::One) => read_published(body, counts.iter().sum()),
            (Ok(body), CallKind::Many) => match read_outcomes(body, &counts) {
                Ok(outcomes) => return outcomes.into_iter().map(|outcome| outcome.map_err(Error::refused)).collect(),
                Err(error) => Err(error),
            },
        };
        vec![for_all; counts.len()]
    }
}
