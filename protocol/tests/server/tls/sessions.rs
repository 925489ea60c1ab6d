//! What a connection may do before and after authentication.

use std::time::Duration;

use futures_util::future::try_join_all;
use hqueue_protocol::rpc::AuthenticateArgs;
use hqueue_protocol::server::Plaintext;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::*;

async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

async fn assert_closed(mut stream: impl AsyncRead + Unpin) {
    assert_eq!(timeout(PATIENCE, stream.read(&mut [0])).await.unwrap().unwrap_or(0), 0);
}

#[tokio::test]
async fn pipelined_calls_of_any_size_arrive_intact() {
    let ca = Ca::new("ca");
    let server = Running::start(ca.security(ClientAuth::None)).await;
    let client = server.client(ca.credentials().with_token(TOKEN));
    try_join_all([0, 16_383, 16_384, 6 << 20, 1, 300_000, 6 << 20].map(|size| echo(&client, size))).await.unwrap();
    assert_eq!(server.sessions().len(), 1);
    assert!(!format!("{client:?}").contains(TOKEN));
}

#[tokio::test]
async fn large_requests_need_authentication() {
    let ca = Ca::new("ca");
    let server = Running::start(ca.security(ClientAuth::None)).await;
    let anonymous = server.client(ca.credentials());
    try_join_all((0..50).map(|_| echo(&anonymous, 1000))).await.unwrap();
    assert_fails(echo(&anonymous, 1 << 20).await, "call authenticate");
    assert_fails(echo(&server.client(ca.credentials().with_token("wrong")), 1).await, "unknown token");

    let pipelining = server.client(ca.credentials());
    let args = Authenticate::encode_args(hqueue_protocol::wire::Protocol::Binary, &AuthenticateArgs { token: TOKEN.to_owned() });
    let _unawaited = pipelining.start(Authenticate::NAME, args.into()).await.unwrap();
    echo(&pipelining, 1 << 20).await.unwrap();
}

#[tokio::test]
async fn the_deadline_covers_every_stage_before_authentication() {
    let ca = Ca::new("ca");
    let mut security = ca.security(ClientAuth::None);
    security.authentication_timeout = Duration::from_millis(1500);
    let server = Running::start(security).await;
    let client = server.client(ca.credentials().with_token(TOKEN));
    echo(&client, 1).await.unwrap();
    let connect = async || TcpStream::connect(server.address).await.unwrap();
    let (silent, mut stalled) = (connect().await, connect().await);
    stalled.write_all(&[0x16, 3]).await.unwrap();
    let anonymous = ca.connector(None).connect(&server.address.to_string(), connect().await).await.unwrap();
    tokio::join!(assert_closed(silent), assert_closed(stalled), assert_closed(anonymous));
    assert!(!server.sessions()[0].is_closed());
}

#[tokio::test]
async fn a_full_server_evicts_only_unauthenticated_connections() {
    let ca = Ca::new("ca");
    let options = ServerOptions { max_connections: 2, ..ServerOptions::default() };
    let server = Running::with(options, Some(ca.security(ClientAuth::None))).await;
    let [first, second] = [(); 2].map(|()| server.client(ca.credentials().with_token(TOKEN)));
    echo(&first, 1).await.unwrap();
    let silent = TcpStream::connect(server.address).await.unwrap();
    echo(&second, 1).await.unwrap();
    assert_closed(silent).await;
    assert_closed(TcpStream::connect(server.address).await.unwrap()).await;
    assert_eq!(server.counters.refused_connections(), 1);
    assert!(!server.sessions().iter().any(Session::is_closed));
}

#[tokio::test]
async fn closing_a_session_ends_its_long_poll_and_the_client_authenticates_again() {
    let ca = Ca::new("ca");
    let server = Running::start(ca.security(ClientAuth::None)).await;
    let client = server.client(ca.credentials().with_token(TOKEN));
    let poll = client.start("wait", Bytes::from_static(&[0])).await.unwrap();
    until(|| server.counters.requests() == 2).await;
    server.sessions()[0].close();
    poll.reply().await.unwrap();
    until(|| server.counters.open_connections() == 0).await;
    echo(&client, 100_000).await.unwrap();
    assert_eq!(server.sessions().len(), 2);
}

#[tokio::test]
async fn plaintext_reaches_the_service_only_if_accepted() {
    let ca = Ca::new("ca");
    for plaintext in [Plaintext::Explain, Plaintext::Close, Plaintext::Accept] {
        let mut security = ca.security(ClientAuth::None);
        security.plaintext = plaintext;
        let server = Running::start(security).await;
        echo(&server.client(ca.credentials()), 1).await.unwrap();
        if plaintext == Plaintext::Accept {
            echo(&server.client(Credentials::default()), 1).await.unwrap();
            assert!(!server.sessions()[1].is_tls());
        } else {
            for size in [1, 100_000] {
                assert_fails(echo(&server.client(Credentials::default()), size).await, "requires TLS");
            }
            assert_eq!(server.sessions().len(), 1);
        }
    }
}

#[tokio::test]
async fn a_token_is_never_sent_in_plaintext() {
    let server = Running::with(ServerOptions::default(), None).await;
    assert_fails(echo(&server.client(Credentials::default().with_token(TOKEN)), 1).await, "a token requires TLS");
    assert_fails(echo(&server.client(Ca::new("ca").credentials().with_token(TOKEN)), 1).await, "may expect plaintext");
    assert_eq!(server.counters.requests(), 0);
}
