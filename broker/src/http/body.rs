//! Bounds the memory of request and response bodies over all connections.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use hqueue_protocol::generated::TErrorCode;
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::problem::Problem;
use crate::refusal::Refusal;

/// Smaller bodies need no reservation, so commands get through while large puts wait.
const FREE_BYTES: usize = 16 << 10;
/// A request is in memory twice: as its body and the parsed form, and later as a batch and its keyed or forwarded copy.
const REQUEST_COPIES: usize = 2;
/// For a request body to get its memory and arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// One permit is one byte. A body that is larger than the whole budget takes all of it.
#[derive(Debug)]
pub(super) struct BodyBudget {
    requests: Arc<Semaphore>,
    responses: Arc<Semaphore>,
    capacity: usize,
}

/// A body that returns its reservation when it is dropped.
#[derive(Debug)]
pub(super) struct Reserved {
    pub bytes: Bytes,
    pub permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl BodyBudget {
    /// Allows `capacity` bytes in each direction.
    pub(super) fn new(capacity: usize) -> Self {
        Self { requests: Arc::new(Semaphore::new(capacity)), responses: Arc::new(Semaphore::new(capacity)), capacity }
    }

    /// Reads a request body. All its memory is reserved at once, because bodies with partial reservations could deadlock.
    pub(super) async fn read(&self, mut body: Body, limit: usize) -> Result<Reserved, Problem> {
        let too_large = || Refusal::new(TErrorCode::TOO_LARGE, format!("the request body is larger than {limit} bytes")).into();
        let too_slow = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "busy", "the request body did not arrive in time");
        let expected = body.size_hint().exact().map_or(limit, |length| length.try_into().unwrap_or(usize::MAX));
        if expected > limit {
            return Err(too_large());
        }
        let (mut bytes, mut permit, deadline) = (Vec::new(), None, Instant::now() + READ_TIMEOUT);
        while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(too_slow)? {
            let data = frame.map_err(Problem::invalid)?.into_data().unwrap_or_default();
            let length = bytes.len() + data.len();
            if length > limit {
                return Err(too_large());
            }
            if length > FREE_BYTES && permit.is_none() {
                let reserve = Arc::clone(&self.requests).acquire_many_owned(self.permits(REQUEST_COPIES * expected));
                permit = timeout_at(deadline, reserve).await.map_err(|_| busy())?.ok();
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
        // A body of unknown length has reserved enough for the limit.
        if let Some(permit) = &mut permit {
            let unused = permit.num_permits().saturating_sub(REQUEST_COPIES * bytes.len());
            drop(permit.split(unused));
        }
        Ok(Reserved { bytes: bytes.into(), permit })
    }

    /// Reserves a response's memory until it has been written. Waiting would hold that memory too, so this fails instead.
    pub(super) async fn reserve(&self, response: Response) -> Result<Response, Problem> {
        let (head, body) = response.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.map_err(Refusal::failed)?;
        let permits = self.permits(bytes.len().saturating_sub(FREE_BYTES));
        let permit = Some(Arc::clone(&self.responses).try_acquire_many_owned(permits).map_err(|_| busy())?);
        Ok(Response::from_parts(head, Bytes::from_owner(Reserved { bytes, permit }).into()))
    }

    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.capacity).try_into().unwrap_or(u32::MAX)
    }
}

fn busy() -> Problem {
    Refusal::busy("other requests are using the memory for HTTP bodies: retry, or raise --memory-limit").into()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use futures_util::{StreamExt, stream};

    use super::*;

    const MIB: usize = 1 << 20;

    fn status<T>(result: Result<T, Problem>) -> u16 {
        result.map(drop).into_response().status().as_u16()
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_share_the_budget_and_small_ones_pass() {
        let budget = BodyBudget::new(MIB);
        let read = |length| budget.read(vec![0_u8; length].into(), 4 * MIB);
        let write = |length| budget.reserve(vec![0_u8; length].into_response());
        let held = (read(2 * MIB).await.unwrap(), write(2 * MIB).await.unwrap());
        assert_eq!((status(read(MIB).await), status(write(MIB).await)), (503, 503));
        assert_eq!((status(read(100).await), status(write(100).await)), (200, 200));
        drop(held);
        assert_eq!((status(read(MIB).await), status(write(MIB).await)), (200, 200));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_holds_twice_its_length() {
        let budget = BodyBudget::new(16 * MIB);
        let chunks = stream::repeat_with(|| std::io::Result::Ok(vec![0_u8; MIB / 4])).take(4);
        for body in [Body::from(vec![0_u8; MIB]), Body::from_stream(chunks)] {
            let held = budget.read(body, 4 * MIB).await.unwrap();
            assert_eq!((held.bytes.len(), budget.requests.available_permits()), (MIB, 14 * MIB));
        }
        assert_eq!(budget.requests.available_permits(), 16 * MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn endless_and_stalled_bodies_are_rejected() {
        let budget = BodyBudget::new(MIB);
        let endless = stream::repeat_with(|| std::io::Result::Ok(vec![0_u8; 1000]));
        assert_eq!(status(budget.read(Body::from_stream(endless), MIB).await), 413);
        assert_eq!(status(budget.read(Body::from_stream(stream::pending::<std::io::Result<Bytes>>()), MIB).await), 408);
        assert_eq!(budget.requests.available_permits(), MIB);
    }
}
