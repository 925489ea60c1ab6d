//! Reads from a partition that another broker owns.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{self, FetchArgs, Method};
use hqueue_protocol::server::Hurry;
use hqueue_protocol::wire::Protocol;
use tokio::time::{Instant, sleep_until, timeout};

use crate::memory::limit::Limit;
use crate::memory::{ReplyBudget, ReplyMemory, Tenant};
use crate::peer::Peer;
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i64};

/// Added to the wait of a forwarded fetch to get its timeout.
const FORWARD_MARGIN: Duration = Duration::from_secs(15);
/// How often a long poll asks the owner while it cannot have a connection of its own.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// A call gives up its reservation after this long, so that a silent owner does not stop reads from the others.
const SLOW_OWNER: Duration = Duration::from_secs(2);
/// An encoded result without messages is smaller than this.
const EMPTY_RESULT_BYTES: usize = 128;

pub struct Relay<'a> {
    pub owner: &'a Peer,
    pub budget: &'a ReplyBudget,
    pub tenant: Tenant,
    pub interrupt: &'a Hurry,
}

impl Relay<'_> {
    /// Returns the owner's encoded result, which counts as a reply of this broker until it is dropped.
    pub async fn fetch(&self, mut args: FetchArgs, deadline: Instant) -> Result<Bytes, Refusal> {
        let reply = self.poll(&mut args, deadline).await?;
        if let Some(reply) = self.budget.try_hold(self.tenant, reply) {
            return Ok(reply);
        }
        // Reserving before every call would let a slow owner hold the memory. So the reply is dropped, and read again once it fits.
        let reservation = tokio::select! {
            biased;
            reservation = tokio::task::unconstrained(self.budget.reserve_relayed(self.tenant)) => reservation?,
            () = self.interrupt.told() => return Err(Limit::Replies.busy(self.tenant.peer, "later replies are using the memory: retry")),
        };
        args.what.wait_ms = Some(0);
        self.call::<rpc::Fetch>(&args, reservation).await
    }

    /// For a read that cannot be repeated, and so needs its memory first.
    pub async fn read_once<M: Method>(&self, args: &M::Args) -> Result<Bytes, Refusal> {
        self.call::<M>(args, self.budget.reserve_relayed(self.tenant).await?).await
    }

    async fn call<M: Method>(&self, args: &M::Args, reservation: ReplyMemory) -> Result<Bytes, Refusal> {
        let mut call = pin!(self.owner.relay::<M>(args));
        let in_time = timeout(SLOW_OWNER, &mut call).await;
        let reservation = in_time.is_ok().then_some(reservation);
        let reply = match in_time {
            Ok(reply) => reply?,
            Err(_) => call.await?,
        };
        Ok(match (self.budget.try_hold(self.tenant, reply.clone()), reservation) {
            (Some(held), _) => held,
            (None, Some(reservation)) => reservation.hold(reply),
            // The server's limit on unread replies still applies.
            (None, None) => reply,
        })
    }

    /// Asks for what is available over the shared connection, and long-polls over a dedicated one only if that is nothing.
    async fn poll(&self, args: &mut FetchArgs, deadline: Instant) -> Result<Bytes, Refusal> {
        let mut slot = None;
        args.what.wait_ms = Some(0);
        loop {
            let available = self.owner.relay::<rpc::Fetch>(args).await?;
            let wait = deadline.saturating_duration_since(Instant::now());
            let Some((next, mark)) = next_if_empty(&available).filter(|_| !wait.is_zero() && !self.interrupt.is_told()) else {
                return Ok(available);
            };
            // `latest` must not be resolved twice, but a fetch without a position has to follow the checkpoint.
            if args.what.position.is_some() {
                (args.what.position, args.what.mark) = (Some(next.to_string()), mark);
            }
            if slot.is_none() {
                slot = Some(self.budget.poll(self.tenant)?);
            }
            let Some(_connection) = self.budget.try_poll_connection(self.tenant) else {
                tokio::select! {
                    () = sleep_until(deadline.min(Instant::now() + ASK_INTERVAL)) => continue,
                    () = self.interrupt.told() => return Ok(available),
                }
            };
            args.what.wait_ms = Some(to_i64(wait.as_millis()));
            let owner = self.owner.dedicated(wait + FORWARD_MARGIN);
            return tokio::select! {
                result = owner.relay::<rpc::Fetch>(args) => Ok(result?),
                () = self.interrupt.told() => Ok(available),
            };
        }
    }
}

/// The next position and its mark, if the result has nothing to report.
fn next_if_empty(result: &[u8]) -> Option<(MessageId, Option<i64>)> {
    let fetched = (result.len() < EMPTY_RESULT_BYTES).then(|| rpc::Fetch::decode_result(Protocol::Binary, result))?.ok()?.ok()?;
    let is_empty = fetched.messages.is_none_or(|messages| messages.is_empty()) && fetched.damaged.unwrap_or(0) == 0;
    (is_empty && fetched.gaps.is_none()).then_some((read_id(&fetched.next_i_d?).ok()?, fetched.mark))
}
