//! Bounds the memory of request and response bodies over all connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use hqueue_protocol::generated::TErrorCode;
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout, timeout_at};

use super::problem::Problem;
use crate::memory::limit::Limit;
use crate::memory::{Budget, MemoryBudgets, Reservation, Share, Tenant, Use};
use crate::refusal::Refusal;

/// Smaller bodies need no reservation, so commands get through while large puts wait.
const FREE_BYTES: usize = 16 << 10;
/// A request is in memory twice: as its body and the parsed form, and later as a batch and its keyed or forwarded copy.
const REQUEST_COPIES: usize = 2;
/// For a request body to get its memory and arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may stall a large transfer while others need its memory.
pub(super) const CONTENDED_STALL: Duration = Duration::from_secs(4);

/// A request reserves memory for the bytes that have arrived. Partial bodies can use up a client's share by themselves, so one request
/// at a time may go without, on the overdraft.
#[derive(Debug)]
pub(super) struct BodyBudget {
    requests: Budget,
    overdraft: Budget,
    responses: Budget,
    pub responses_contended: Arc<AtomicBool>,
}

/// The memory of a request, returned on drop.
#[derive(Debug, Default)]
pub(super) struct Permit {
    bytes: Option<Reservation>,
    overdraft: Option<Reservation>,
}

#[derive(Debug)]
pub(super) struct Reserved {
    pub bytes: Bytes,
    pub permit: Permit,
}

struct ResponseBody {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for ResponseBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl BodyBudget {
    pub(super) fn new(memory: &MemoryBudgets) -> Self {
        Self::from_budgets([Use::HttpUploads, Use::HttpResponses].map(|of| memory.budget(of)))
    }

    fn from_budgets([requests, responses]: [Budget; 2]) -> Self {
        Self { requests, overdraft: Budget::new(1, Share::All), responses, responses_contended: Arc::default() }
    }

    pub(super) async fn read(&self, tenant: Tenant, mut body: Body, limit: usize) -> Result<Reserved, Problem> {
        let too_large = || {
            let refusal = Refusal::new(TErrorCode::TOO_LARGE, format!("the request body is larger than {limit} bytes"));
            Limit::RequestSize.reject(tenant.peer, refusal).into()
        };
        let expected = body.size_hint().exact().map_or(limit, |length| length.try_into().unwrap_or(usize::MAX));
        if expected > limit {
            return Err(too_large());
        }
        let (mut bytes, mut permit, deadline) = (Vec::new(), Permit::default(), Instant::now() + READ_TIMEOUT);
        while let Some(data) = self.next(&mut body, bytes.len() > FREE_BYTES, deadline).await? {
            let length = bytes.len() + data.len();
            if length > limit {
                return Err(too_large());
            }
            if length > FREE_BYTES {
                timeout_at(deadline, self.grow(tenant, &mut permit, REQUEST_COPIES * length))
                    .await
                    .map_err(|_| busy(tenant.peer))?;
            }
            if bytes.is_empty() && body.is_end_stream() {
                return Ok(Reserved { bytes: data, permit });
            }
            if length > bytes.capacity() {
                // Few reallocations, but in proportion to what has arrived.
                bytes.reserve_exact((8 * length).min(expected).saturating_sub(bytes.len()));
            }
            bytes.extend_from_slice(&data);
        }
        Ok(Reserved { bytes: bytes.into(), permit })
    }

    /// The next part of a body.
    async fn next(&self, body: &mut Body, holds_memory: bool, deadline: Instant) -> Result<Option<Bytes>, Problem> {
        let (stalled, mut wait) = (Instant::now() + CONTENDED_STALL, CONTENDED_STALL);
        let why = loop {
            if let Ok(frame) = timeout(wait.min(deadline - Instant::now()), body.frame()).await {
                return Ok(frame.transpose().map_err(Problem::invalid)?.map(|frame| frame.into_data().unwrap_or_default()));
            } else if Instant::now() >= deadline {
                break "the request body did not arrive in time";
            } else if holds_memory && Instant::now() >= stalled && self.overdraft.has_waiters() {
                break "the request body has stalled, and other requests need its memory";
            }
            wait = CONTENDED_STALL / 16;
        };
        Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "busy", &Limit::HttpBodies.busy(None, why).message))
    }

    async fn grow(&self, tenant: Tenant, permit: &mut Permit, bytes: usize) {
        let held = permit.bytes.get_or_insert_with(|| self.requests.count(tenant, 0));
        if permit.overdraft.is_none() {
            tokio::select! {
                biased;
                more = self.requests.reserve(tenant, bytes - held.size()), if bytes <= self.requests.share() => return held.merge(more),
                overdraft = self.overdraft.reserve(tenant, 1) => permit.overdraft = Some(overdraft),
            }
        }
        held.overdraw(bytes);
    }

    /// Reserves a response's memory until it has been written. Waiting would hold that memory too, so this fails instead.
    pub(super) async fn reserve(&self, tenant: Tenant, response: Response) -> Result<Response, Problem> {
        if is_streamed(&response) {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let mut bytes = to_bytes(body, usize::MAX).await.map_err(Refusal::failed)?;
        if bytes.len() > FREE_BYTES {
            let size = bytes.len() - FREE_BYTES;
            let Some(memory) = self.responses.try_reserve(tenant, size) else {
                self.responses_contended.store(true, Relaxed);
                return Err(busy(tenant.peer));
            };
            bytes = Bytes::from_owner(ResponseBody { bytes, _memory: memory });
        }
        Ok(Response::from_parts(head, bytes.into()))
    }
}

/// Whether a body is produced while it is sent. Its handler then accounts for its memory.
pub(super) fn is_streamed(response: &Response) -> bool {
    response.body().size_hint().exact().is_none()
}

fn busy(peer: Option<SocketAddr>) -> Problem {
    Limit::HttpBodies
        .busy(peer, "requests in progress are using the memory for HTTP bodies: retry, or raise --memory-limit")
        .into()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;

    const MIB: usize = 1 << 20;

    fn budget(bytes: usize) -> BodyBudget {
        let half = || Budget::new(bytes, Share::Half);
        BodyBudget::from_budgets([half(), half().with_small_lane(Budget::new(bytes / 2, Share::Quarter), usize::MAX)])
    }

    fn tenant() -> Tenant {
        Tenant::anonymous(None, b"q")
    }

    fn status<T>(result: Result<T, Problem>) -> u16 {
        result.map(drop).into_response().status().as_u16()
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_share_the_budget_and_small_ones_pass() {
        let budget = budget(MIB);
        let read = |length| budget.read(tenant(), vec![0_u8; length].into(), 4 * MIB);
        let write = |length| budget.reserve(tenant(), vec![0_u8; length].into_response());
        let held = (read(2 * MIB).await.unwrap(), write(2 * MIB).await.unwrap());
        assert_eq!((status(read(MIB).await), status(write(MIB).await)), (503, 503));
        assert_eq!((status(read(100).await), status(write(100_000).await)), (200, 200));
        drop(held);
        assert_eq!((status(read(MIB).await), status(write(MIB).await)), (200, 200));
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_of_one_client_leave_room_for_another() {
        let budget = budget(MIB);
        let read = |tenant, length| budget.read(tenant, vec![0_u8; length].into(), 4 * MIB);
        let _held = (read(tenant(), 2 * MIB).await.unwrap(), read(tenant(), MIB / 4).await.unwrap());
        assert_eq!(status(read(tenant(), 100_000).await), 503);
        assert_eq!(status(read(Tenant::anonymous(None, b"other"), 100_000).await), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_body_holds_only_what_has_arrived_and_gives_way() {
        let budget = budget(MIB);
        let stalled = |length| {
            let body = stream::iter([std::io::Result::Ok(vec![0_u8; length])]).chain(stream::pending());
            budget.read(tenant(), Body::from_stream(body), 16 * MIB).map(status)
        };
        for (length, wait) in [(20_000, Duration::ZERO), (MIB, CONTENDED_STALL)] {
            let start = Instant::now();
            let other = budget.read(tenant(), vec![0_u8; MIB].into(), MIB).map(|result| (status(result), start.elapsed()));
            assert_eq!(tokio::join!(biased; stalled(length), other), (408, (200, wait)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_holds_twice_its_length() {
        let budget = budget(16 * MIB);
        let chunks = stream::repeat_with(|| std::io::Result::Ok(vec![0_u8; MIB / 4])).take(4);
        for body in [Body::from(vec![0_u8; MIB]), Body::from_stream(chunks)] {
            let held = budget.read(tenant(), body, 4 * MIB).await.unwrap();
            assert_eq!((held.bytes.len(), budget.requests.used()), (MIB, 2 * MIB));
        }
        assert_eq!(budget.requests.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn endless_and_stalled_bodies_are_rejected() {
        let budget = budget(MIB);
        let endless = stream::repeat_with(|| std::io::Result::Ok(vec![0_u8; 1000]));
        assert_eq!(status(budget.read(tenant(), Body::from_stream(endless), MIB).await), 413);
        assert_eq!(status(budget.read(tenant(), Body::from_stream(stream::pending::<std::io::Result<Bytes>>()), MIB).await), 408);
        assert_eq!(budget.requests.used(), 0);
    }
}
