//! Verdicts: how successive owners agree on an unresolved [intent](super::intent).
//!
//! Owners can disagree on whether an append is complete, because its rows may arrive late. So may the deletes of a rollback. An owner
//! therefore proposes a verdict by compare-and-set before it accepts or deletes the append, and follows the first one that was stored.
//!
//! The verdict is the cell `index:v` beside the intent: `c` to commit or `a` to abort. It has the intent's timestamp, so the two
//! expire together and are deleted together.

use hqueue_storage::store::StoreError;

use super::intent::Intent;
use super::queue_table::QueueTable;
use super::shared::failed;
use crate::gateway::{Column, Scan, Values, args};
use crate::generated::{TColumnValue, TPut};
use crate::schema::{INDEX, row_key, row_key_behind};

const VERDICT: &[u8] = b"v";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Commit,
    Abort,
}

impl Verdict {
    /// Returns the verdict that applies, or `None` if the append has already been deleted. A table that is over its quota
    /// fails with [`StoreError::NoSpace`], unless it has a verdict.
    pub(super) async fn propose(self, table: &QueueTable, intent: &Intent) -> Result<Option<Self>, StoreError> {
        let (what, shared, receipt) = ("resolving a put in HBase", &table.shared, intent.receipt);
        let (key, stop) = (row_key(receipt.partition, receipt.first), row_key_behind(receipt.partition, receipt.first));
        let cell = TColumnValue::new(INDEX.to_vec(), VERDICT.to_vec(), self.encode().to_vec(), intent.arrival_ms, None, None);
        let put = TPut::new(key.to_vec(), vec![cell], None, None, table.policy.durability(), None);
        // Without an expected value, HBase checks that the cell is absent.
        let call = args().bytes(1, &table.rows_name).bytes(2, &key).bytes(3, INDEX).bytes(4, VERDICT).structure(6, &put).end();
        let refusal = match shared.gateways.repeat("checkAndPut", call, shared.write_deadline()).await {
            Ok(_) => None,
            Err(error) if error.is_over_quota() => Some(error),
            Err(error) => return Err(failed(what)(error)),
        };

        // The reply is not enough: a retry fails against its own first attempt, and the check passes on a deleted row.
        let columns = &[Column { family: INDEX, qualifier: None }];
        let scan =
            Scan { start: &key, stop: &stop, columns, not_before_ms: None, values: Values::Whole, limit: 1, reversed: false };
        let cells = table.scan(&scan).await?.pop().unwrap_or_default().cells;
        if let Some(error) = refusal.filter(|_| !cells.iter().any(|cell| cell.qualifier == VERDICT)) {
            return Err(failed(what)(error));
        }
        let has_intent = cells.iter().any(|cell| cell.qualifier == intent.qualifier());
        let is_aborted = cells.iter().any(|cell| cell.qualifier == VERDICT && cell.value == Self::Abort.encode());
        Ok(if is_aborted { Some(Self::Abort) } else { has_intent.then_some(Self::Commit) })
    }

    const fn encode(self) -> &'static [u8] {
        match self {
            Self::Commit => b"c",
            Self::Abort => b"a",
        }
    }
}
