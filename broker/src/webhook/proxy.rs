//! Reaches webhooks through an HTTP proxy (`--webhook-proxy`).
//!
//! Every connection is a `CONNECT` tunnel to the IP address that the dialer has checked, even for an `http://` URL. A proxy that
//! forwards a plain request takes both the destination and the `Host` header from its URL. With the name there, it would resolve an
//! address that nobody has checked. With the address there, a server with virtual hosts would not find the site.
//!
//! The destination is down if the proxy denies it (403, or Smokescreen's 407) or cannot reach it (500, 502 to 504, or a timeout). A proxy
//! at its connection limit makes the broker close its idle tunnels. If that frees no connection, the proxy counts as not responding.
//!
//! This uses hyper's `CONNECT` and upgrade. The `Tunnel` of hyper-util drops the response, which shows who is at fault.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::dial::{DialOptions, Dialer, Tunnel, TunnelDown};
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::idle_tunnels::IdleTunnels;
use crate::options::WebhookProxy;

/// A proxy is nearby. This leaves time to send a lost packet again, and is less than a webhook's connection may take.
const PROXY_TIMEOUT: Duration = Duration::from_secs(3);
/// Most destinations accept a connection sooner, and a proxy with a free connection answers much sooner. Together with
/// `PROXY_TIMEOUT`, this leaves a webhook time for its TLS handshake.
const SLOW: Duration = Duration::from_millis(500);
/// Proxies at their limit leave new connections in the backlog, or close them.
const LIMIT_ADVICE: &str = "it may be at its connection limit";
/// Endpoints with waiting messages try again at least every 30 s, so an older failure holds nothing up.
const FAILURE_SHOWN: Duration = Duration::from_secs(120);
/// Smokescreen denies a destination with 407 and this header.
const SMOKESCREEN_ERROR: &str = "x-smokescreen-error";

/// Opens the tunnels of all webhooks, and remembers whether the proxy works.
///
/// Customers may be shown the errors of their endpoints, so those name neither the proxy's address nor the resolved one.
#[derive(Debug)]
pub struct ProxyClient {
    proxy: WebhookProxy,
    dialer: Dialer,
    failure: Mutex<Option<(Instant, String)>>,
    idle: Arc<IdleTunnels>,
}

/// The task that runs the connection of a response.
type Driver = AbortOnDropHandle<hyper::Result<()>>;

impl ProxyClient {
    /// The operator has chosen the proxy, so no allow-list applies to its own address.
    pub fn new(proxy: WebhookProxy) -> Self {
        let dialer = Dialer::new(proxy.address.clone(), DialOptions::default());
        Self { proxy, dialer, failure: Mutex::default(), idle: Arc::default() }
    }

    pub(super) fn idle_tunnels(&self) -> Arc<IdleTunnels> {
        Arc::clone(&self.idle)
    }

    /// Describes the proxy's failure, if that has recently kept a webhook from being sent.
    pub fn outage(&self) -> Option<String> {
        let (_, reason) = self.failure.lock().clone().filter(|(at, _)| at.elapsed() < FAILURE_SHOWN)?;
        Some(format!("its --webhook-proxy http://{} {reason}", self.proxy.address))
    }

    fn fail(&self, reason: String) -> TunnelDown {
        let down = TunnelDown(format!("the broker's proxy {reason}"));
        *self.failure.lock() = Some((Instant::now(), reason));
        down
    }

    async fn connect(&self) -> Result<TcpStream, TunnelDown> {
        let connected = self.dialer.connect(PROXY_TIMEOUT).await;
        connected.map(|(socket, _)| socket).map_err(|error| self.fail(format!("is unreachable: {error}")))
    }

    async fn send(&self, socket: TcpStream, method: Method, target: &str) -> io::Result<(Response<Incoming>, Driver)> {
        let host = if method == Method::CONNECT { target } else { &self.proxy.address };
        let mut request = Request::builder().method(method).uri(target).header(HOST, host);
        if let Some(authorization) = &self.proxy.authorization {
            request = request.header(PROXY_AUTHORIZATION, authorization);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
        let handshake = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(socket));
        let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
        let driver = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
        Ok((sender.send_request(request).await.map_err(io::Error::other)?, driver))
    }

    /// Sends `OPTIONS *`, which has no destination, so a working proxy answers at once, if only with an error. A slow one gets the
    /// idle tunnels back. The outer error is for a proxy that is unreachable or silent, and the inner one for an invalid response.
    async fn probe(&self) -> Result<io::Result<()>, TunnelDown> {
        let exchange = async { Ok::<_, TunnelDown>(self.send(self.connect().await?, Method::OPTIONS, "*").await.map(drop)) };
        let mut exchange = pin!(timeout(PROXY_TIMEOUT, exchange));
        let ended = if let Ok(ended) = timeout(SLOW, &mut exchange).await {
            ended
        } else {
            self.idle.release();
            exchange.await
        };
        ended.map_err(|_| self.fail(format!("does not respond within {PROXY_TIMEOUT:?}; {LIMIT_ADVICE}")))?
    }

    async fn tunnel(&self, address: SocketAddr) -> io::Result<TcpStream> {
        // An IPv6 zone means nothing on another machine.
        let target = SocketAddr::new(address.ip().to_canonical(), address.port()).to_string();
        let Ok((response, _driver)) = self.send(self.connect().await?, Method::CONNECT, &target).await else {
            self.check().await?;
            return Err(io::Error::other("the broker's proxy closed the connection to this address"));
        };
        self.judge(&response, address.port())?;
        let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
        match upgraded.downcast::<TokioIo<TcpStream>>() {
            Ok(parts) if parts.read_buf.is_empty() => Ok(parts.io.into_inner()),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the server sent data before the request, so it does not speak HTTP",
            )),
        }
    }

    /// Decides whether the response to `CONNECT` opens a tunnel, and otherwise whether the proxy or the destination is at fault.
    fn judge<B>(&self, response: &Response<B>, port: u16) -> io::Result<()> {
        let status = response.status();
        let is_denied = status == StatusCode::FORBIDDEN
            || status == StatusCode::PROXY_AUTHENTICATION_REQUIRED && response.headers().contains_key(SMOKESCREEN_ERROR);
        // A proxy may deny a port before it looks at the credentials, so this does not end its outage.
        if is_denied {
            let advice = if port == 443 { String::new() } else { format!("; it may not allow CONNECT to port {port}") };
            return Err(io::Error::other(format!("the broker's proxy denies this destination ({status}){advice}")));
        }
        let reason = match status.as_u16() {
            200..=299 | 500 | 502..=504 => {
                *self.failure.lock() = None;
                let unreachable = || io::Error::other(format!("the broker's proxy cannot reach this destination ({status})"));
                return status.is_success().then_some(()).ok_or_else(unreachable);
            }
            // Tinyproxy answers wrong credentials with 401.
            401 | 407 if self.proxy.authorization.is_some() => format!("refuses the credentials ({status})"),
            401 | 407 => format!("requires credentials ({status}): set --webhook-proxy-auth-file or HQUEUE_WEBHOOK_PROXY_AUTH"),
            _ => format!("does not accept CONNECT ({status})"),
        };
        Err(self.fail(reason).into())
    }
}

impl Tunnel for ProxyClient {
    /// The probe queues behind a slow `CONNECT`, so its answer shows that the proxy has accepted that too. A probe after the timeout
    /// would not, because it may get a connection that has only just become free.
    fn open(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        Box::pin(async move {
            let probe = async {
                sleep(SLOW).await;
                self.probe().await
            };
            tokio::select! {
                biased;
                opened = self.tunnel(address) => opened,
                Err(down) = probe => Err(down.into()),
            }
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), TunnelDown>> {
        Box::pin(async move {
            self.probe().await?.map_err(|error| {
                self.idle.release();
                self.fail(format!("gives no valid HTTP response: {error}; {LIMIT_ADVICE}"))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::dial::AllowList;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;

    use super::*;
    use crate::webhook::{HttpClient, Post};

    /// What a scripted proxy does after it has read a request. It connects nowhere.
    #[derive(Clone, Copy, Debug)]
    enum Reply {
        Head(&'static str),
        Close,
        Hang,
    }

    /// Dials through a proxy with these replies to `CONNECT` and to `OPTIONS`. Returns the error, and whether it is the proxy's.
    async fn dial(to_connect: Reply, to_options: Reply, allow: AllowList) -> (String, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = WebhookProxy::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let _server = AbortOnDropHandle::new(tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(async move {
                    let mut socket = BufReader::new(socket);
                    let mut head = String::new();
                    while !head.ends_with("\r\n\r\n") && socket.read_line(&mut head).await.is_ok_and(|read| read > 0) {}
                    match if head.starts_with("CONNECT 127.0.0.2:80 ") { to_connect } else { to_options } {
                        Reply::Head(head) => drop(socket.write_all(format!("HTTP/1.1 {head}\r\n\r\n").as_bytes()).await),
                        Reply::Close => {}
                        Reply::Hang => std::future::pending().await,
                    }
                });
            }
        }));
        let client = Arc::new(ProxyClient::new(proxy));
        let options =
            DialOptions { tunnel: Some(Arc::clone(&client) as _), allow: Some(Arc::new(allow)), ..DialOptions::default() };
        let dialer = Dialer::new("127.0.0.2:80", options);
        let patience = if matches!(to_connect, Reply::Hang) { SLOW * 2 } else { Duration::from_secs(60) };
        let error = dialer.connect_stream(patience).await.unwrap_err().to_string();
        assert_eq!(client.outage().is_some(), dialer.is_cut_off(), "{error}");
        (error, dialer.is_cut_off())
    }

    #[tokio::test]
    async fn a_failure_is_the_fault_of_either_the_proxy_or_the_destination() {
        use Reply::{Close, Hang, Head};
        for (to_connect, to_options, words, is_of_proxy) in [
            (Head("403 Forbidden"), Close, "may not allow CONNECT to port 80", false),
            (Head("407 Rejected\r\nX-Smokescreen-Error: denied"), Close, "denies this destination", false),
            (Head("500 Unable to connect"), Close, "cannot reach", false),
            (Head("502 Bad Gateway"), Close, "cannot reach", false),
            (Head("503 Service Unavailable"), Close, "cannot reach", false),
            (Head("504 Gateway Timeout"), Close, "cannot reach", false),
            (Close, Head("400 Bad Request"), "closed the connection", false),
            (Hang, Head("400 Bad Request"), "timeout", false),
            (Head("407 Proxy Authentication Required"), Close, "requires credentials", true),
            (Head("405 Method Not Allowed"), Close, "does not accept CONNECT", true),
            (Close, Close, "no valid HTTP response", true),
            (Hang, Hang, "does not respond", true),
        ] {
            let (error, is_cut_off) = dial(to_connect, to_options, AllowList::default()).await;
            assert!(error.contains(words) && !error.contains("127.0.0."), "{error}");
            assert_eq!(is_cut_off, is_of_proxy, "{error}");
        }
    }

    /// A proxy that serves one connection at a time, and leaves the others in its backlog. It answers for the destination too.
    async fn proxy_with_one_connection() -> (Arc<ProxyClient>, Dialer, AbortOnDropHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(ProxyClient::new(WebhookProxy::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap()));
        let server = tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let (reader, mut writer) = socket.split();
                let mut lines = BufReader::new(reader).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    if line.is_empty() {
                        drop(writer.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await);
                    }
                }
            }
        });
        let options = DialOptions { tunnel: Some(Arc::clone(&proxy) as _), ..DialOptions::default() };
        (proxy, Dialer::new("127.0.0.2:80", options), AbortOnDropHandle::new(server))
    }

    #[tokio::test]
    async fn a_full_proxy_gets_the_idle_tunnels_back() {
        let (proxy, dialer, _server) = proxy_with_one_connection().await;
        let mut clients = [(); 3].map(|()| HttpClient::new(dialer.clone(), Duration::from_secs(60)).yielding_to(Some(&proxy)));
        for index in [0, 0, 1, 2, 0] {
            assert_eq!(clients[index].post(Post::default(), || None).await.unwrap().status, StatusCode::OK);
        }
        assert_eq!(proxy.outage(), None);
    }

    #[tokio::test]
    async fn a_wait_in_the_backlog_is_found_to_be_the_proxys_fault_before_the_timeout() {
        let (proxy, dialer, _server) = proxy_with_one_connection().await;
        let _busy = dialer.connect_stream(Duration::from_secs(60)).await.unwrap();
        let waited = timeout(Duration::from_secs(60), dialer.connect_stream(Duration::from_secs(3600))).await.unwrap();
        assert!(waited.is_err() && dialer.is_cut_off());
        assert!(proxy.outage().unwrap().contains("connection limit"));
    }

    #[tokio::test]
    async fn the_allow_list_applies_to_the_destination() {
        let own = AllowList::default().deny_own("0.0.0.0:80".parse().unwrap());
        for (allow, words) in [(AllowList::default().require_public(), "not public"), (own, "own ports")] {
            let (error, is_cut_off) = dial(Reply::Head("200 OK"), Reply::Close, allow).await;
            assert!(error.contains(words) && !is_cut_off, "{error}");
        }
    }

    #[test]
    fn settings_are_checked_and_credentials_are_never_shown() {
        for url in ["", "p:1", "http://p", "http://p:0", "http://p:1/x", "https://p:1", "socks5://p:1", "http://u:hunter2@p:1"] {
            assert!(WebhookProxy::new(url).is_err(), "{url}");
        }
        let with = |credentials| WebhookProxy::new(" HTTP://[::1]:3128/ ").unwrap().with_credentials(credentials);
        assert!(with("hunter2").is_err() && with("u:a\nv:b").is_err());
        let proxy = with("u:hunter2\r\n").unwrap();
        assert_eq!(proxy.authorization.as_deref(), Some("Basic dTpodW50ZXIy"));
        assert_eq!(format!("{proxy:?}"), r#"WebhookProxy { address: "[::1]:3128", .. }"#);
    }
}
