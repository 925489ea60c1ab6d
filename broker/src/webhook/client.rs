//! One HTTP/1.1 connection, reopened when needed.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use hqueue_protocol::dial::{Dialer, Lease};
use hqueue_protocol::tls::WriteProgress;
use http::header::RETRY_AFTER;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::idle_tunnels::{IdleTunnel, IdleTunnels};
use super::proxy::ProxyClient;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Beyond these limits, a response body is not read to its end, and the connection is closed.
const MAX_BODY_BYTES: usize = 64 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_HEADERS: usize = 512;

pub type Post = Request<Full<Bytes>>;

#[derive(Clone, Debug)]
pub struct Response {
    pub status: StatusCode,
    pub retry_after: Option<Duration>,
    /// The receiver never wants this request again.
    pub is_aborted: bool,
    /// `retry_after` applies to this request, and not to the URL.
    pub is_deferred: bool,
    /// What has arrived of an error's body.
    pub body: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error("cannot connect: {0}")]
    Connect(std::io::Error),
    #[error("no response within {0:?} (timeout)")]
    Timeout(Duration),
    #[error("no valid HTTP response: {0}{cause}", cause = .0.source().map_or_else(String::new, |cause| format!(": {cause}")))]
    Http(hyper::Error),
}

#[derive(Debug)]
pub struct HttpClient {
    dialer: Dialer,
    timeout: Duration,
    idle: Option<Connection>,
    idle_tunnels: Option<Arc<IdleTunnels>>,
    progress: WriteProgress,
    keeps_every_body: bool,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    lease: Lease,
    has_answered: bool,
    idle_tunnel: Option<IdleTunnel>,
    driver: AbortOnDropHandle<hyper::Result<()>>,
}

impl HttpClient {
    /// `timeout` applies to each request.
    pub fn new(dialer: Dialer, timeout: Duration) -> Self {
        Self { dialer, timeout, idle: None, idle_tunnels: None, progress: WriteProgress::default(), keeps_every_body: false }
    }

    /// Gives up the idle connection whenever the dialer's proxy is full.
    pub fn yielding_to(self, proxy: Option<&ProxyClient>) -> Self {
        Self { idle_tunnels: proxy.map(ProxyClient::idle_tunnels), ..self }
    }

    /// Makes later responses include the body of a success too.
    pub fn keep_every_body(&mut self) {
        self.keeps_every_body = true;
    }

    pub fn write_progress(&self) -> WriteProgress {
        self.progress.clone()
    }

    /// Opens the connection for the next request.
    pub async fn connect(&mut self) -> Result<(), PostError> {
        let connection = self.take_connection().await?;
        self.keep(connection);
        Ok(())
    }

    pub fn disconnect(&mut self) {
        self.idle = None;
    }

    /// Whether the next request uses a connection that the server has already served.
    pub fn is_warm(&self) -> bool {
        self.idle.as_ref().is_some_and(|connection| connection.has_answered && !connection.sender.is_closed())
    }

    /// Sends a request. A server may close a keep-alive connection at any moment, so if a reused one breaks, the request is built
    /// again, if that is still possible, and sent on a new one. Cancelling closes the connection.
    pub async fn post(&mut self, mut request: Post, rebuild: impl Fn() -> Option<Post>) -> Result<Response, PostError> {
        loop {
            let mut connection = self.take_connection().await?;
            let (head, mut body) = match timeout(self.timeout, connection.sender.send_request(request)).await {
                Ok(Ok(response)) => response.into_parts(),
                Ok(Err(error)) if connection.has_answered && !error.is_parse() => {
                    request = rebuild().ok_or(PostError::Http(error))?;
                    continue;
                }
                failed => {
                    connection.lease.report_failure();
                    return Err(failed.ok().and_then(Result::err).map_or(PostError::Timeout(self.timeout), PostError::Http));
                }
            };
            let (mut kept, mut length) = (Vec::new(), 0);
            let drain = async {
                while let Some(frame) = body.frame().await {
                    let Ok(data) = frame.map(|frame| frame.into_data().unwrap_or_default()) else { return false };
                    if self.keeps_every_body || !head.status.is_success() {
                        kept.extend(data.iter().take(MAX_BODY_BYTES - length));
                    }
                    length += data.len();
                    if length > MAX_BODY_BYTES {
                        return false;
                    }
                }
                connection.sender.ready().await.is_ok()
            };
            if timeout(BODY_TIMEOUT, drain).await == Ok(true) {
                self.keep(Connection { has_answered: true, ..connection });
            }
            let retry_after =
                head.headers.get(RETRY_AFTER).and_then(|value| retry_after(value.to_str().ok()?, SystemTime::now()));
            let asks = |wish: &[u8]| {
                head.headers.get("webhook-delivery").is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(wish))
            };
            let (is_aborted, is_deferred) = (asks(b"abort-message"), asks(b"defer-message"));
            return Ok(Response { status: head.status, retry_after, is_aborted, is_deferred, body: kept });
        }
    }

    fn keep(&mut self, connection: Connection) {
        let idle_tunnel = self.idle_tunnels.as_ref().map(|all| all.add(connection.driver.abort_handle()));
        self.idle = Some(Connection { idle_tunnel, ..connection });
    }

    async fn take_connection(&mut self) -> Result<Connection, PostError> {
        if let Some(mut connection) = self.idle.take().filter(|idle| !idle.sender.is_closed() && !idle.lease.is_expired())
            && connection.idle_tunnel.take().is_none_or(IdleTunnel::claim)
        {
            return Ok(connection);
        }
        let (mut stream, lease) = Box::pin(self.dialer.connect_stream(CONNECT_TIMEOUT)).await.map_err(PostError::Connect)?;
        stream.report_writes(self.write_progress());
        // The status is what matters. A sloppy header must not turn an acknowledgement into a failure.
        let handshake = http1::Builder::new()
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .max_headers(MAX_HEADERS)
            .handshake(TokioIo::new(stream));
        let (sender, driver) = handshake.await.map_err(PostError::Http)?;
        let driver = AbortOnDropHandle::new(tokio::spawn(driver));
        Ok(Connection { sender, lease, has_answered: false, idle_tunnel: None, driver })
    }
}

/// Seconds, which some servers give with a fraction, or an HTTP date.
fn retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    match value.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(value).ok()?.duration_since(now).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let millis = |value| retry_after(value, SystemTime::UNIX_EPOCH + Duration::from_secs(10)).map(|wait| wait.as_millis());
        assert_eq!(["2", "0.5", "Thu, 01 Jan 1970 00:01:00 GMT"].map(millis), [2000, 500, 50_000].map(Some));
        assert_eq!(["", "-1", "NaN", "soon", "Thu, 01 Jan 1970 00:00:01 GMT"].map(millis), [None; 5]);
    }
}
