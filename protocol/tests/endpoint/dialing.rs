//! Several servers behind one name, with a resolver that the test controls.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::dial::{DialOptions, Dialer, Resolver};
use hqueue_protocol::endpoint::{CallError, EndpointCaller, EndpointMemory, EndpointOptions};
use hqueue_protocol::wire::{Protocol, Transport};

use crate::support::{DIALECTS, Fake, PATIENCE, Stock, answer_all, batch, options, plain_caller, read_call, reply};

const NAME: &str = "service.test:9090";
const SOON: Duration = Duration::from_millis(20);
const NEVER: Duration = Duration::from_secs(3600);

/// The addresses of `NAME`. Without any, lookups fail.
#[derive(Debug, Default)]
struct Dns {
    addresses: Mutex<Vec<SocketAddr>>,
    lookups: AtomicUsize,
}

impl Resolver for Dns {
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        assert_eq!(name, NAME);
        self.lookups.fetch_add(1, Ordering::SeqCst);
        let found = self.addresses.lock().unwrap().clone();
        Box::pin(async { if found.is_empty() { Err(io::Error::other("no name server")) } else { Ok(found) } })
    }
}

impl Dns {
    fn of(addresses: &[SocketAddr]) -> Arc<Self> {
        Arc::new(Self { addresses: Mutex::new(addresses.to_vec()), ..Self::default() })
    }

    fn set(&self, addresses: &[SocketAddr]) {
        *self.addresses.lock().unwrap() = addresses.to_vec();
    }

    fn options(self: &Arc<Self>, max_age: Duration) -> DialOptions {
        DialOptions { resolver: self.clone(), refresh_interval: SOON, max_age, ..DialOptions::default() }
    }

    fn callers(self: &Arc<Self>, count: usize, max_age: Duration) -> Vec<EndpointCaller> {
        let memory = Arc::new(EndpointMemory::with_dialer(Dialer::new(NAME, self.options(max_age))));
        (0..count).map(|_| EndpointCaller::new(EndpointOptions::new(NAME), memory.clone())).collect()
    }
}

/// Three consumers that answer with their own index.
fn consumers() -> [SocketAddr; 3] {
    [0, 1, 2].map(|index| Fake::start(move |_, mut stream| answer_all(&mut stream, index)).address)
}

/// Calls over every connection, round after round, until `done` accepts the calls per consumer of one round.
async fn call_until(callers: &mut [EndpointCaller], mut done: impl FnMut([usize; 3]) -> bool) {
    let began = Instant::now();
    loop {
        let mut calls = [0; 3];
        for caller in callers.iter_mut() {
            calls[caller.consume(&batch(1, 1)).await.unwrap() as usize] += 1;
        }
        if done(calls) {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "{calls:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn connections_follow_a_name_that_scales_out_and_in() {
    let addresses = consumers();
    let dns = Dns::of(&addresses[..1]);
    let mut callers = dns.callers(6, NEVER);
    call_until(&mut callers, |calls| calls == [6, 0, 0]).await;
    dns.set(&addresses);
    call_until(&mut callers, |calls| calls == [2, 2, 2]).await;
    assert_eq!(callers.iter().map(EndpointCaller::connections).sum::<u64>(), 6 + 4, "only four had to move");
    dns.set(&addresses[1..]);
    call_until(&mut callers, |calls| calls == [0, 3, 3]).await;
}

#[tokio::test]
async fn a_single_connection_visits_every_address() {
    let addresses = consumers();
    let dns = Dns::of(&addresses[..1]);
    let mut callers = dns.callers(1, NEVER);
    call_until(&mut callers, |calls| calls[0] == 1).await;
    dns.set(&addresses);
    for index in [1, 2, 0] {
        call_until(&mut callers, |calls| calls[index] == 1).await;
    }
}

#[tokio::test]
async fn an_address_that_refuses_connections_fails_no_call() {
    let unserved = tokio::net::TcpSocket::new_v4().unwrap();
    unserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let [first, second, _] = consumers();
    let mut callers = Dns::of(&[unserved.local_addr().unwrap(), first, second]).callers(4, NEVER);
    call_until(&mut callers, |calls| calls == [2, 2, 0]).await;
}

#[tokio::test]
async fn a_broken_host_does_not_hide_the_dialect_of_the_others() {
    for dialect in DIALECTS {
        let mut caller = Dns::of(&[Fake::start(|_, _| {}).address, Stock::start(dialect).address]).callers(1, NEVER).remove(0);
        assert!(caller.consume(&[]).await.is_ok() || caller.consume(&[]).await.is_ok(), "{dialect:?}");
    }
}

#[tokio::test]
async fn a_failing_resolver_keeps_open_connections() {
    let dns = Dns::of(&consumers()[..1]);
    let (_stream, lease) = Dialer::new(NAME, dns.options(Duration::ZERO)).connect(PATIENCE).await.unwrap();
    assert!(lease.is_expired());
    dns.set(&[]);
    while dns.lookups.load(Ordering::SeqCst) < 2 {
        assert!(!lease.is_unlisted());
        tokio::time::sleep(SOON).await;
    }
    assert!(!lease.is_expired());
}

#[tokio::test]
async fn an_unnoticed_resolver_outage_fails_no_call_on_an_old_connection() {
    for (stale_after, connections) in [(NEVER, 2), (Duration::ZERO, 1)] {
        let dns = Dns::of(&consumers()[..1]);
        let mut options = dns.options(Duration::ZERO);
        (options.stale_after, options.refresh_interval) = (stale_after, NEVER);
        let dialer = Dialer::new(NAME, options);
        let mut caller = EndpointCaller::new(EndpointOptions::new(NAME), Arc::new(EndpointMemory::with_dialer(dialer.clone())));
        assert_eq!(caller.consume(&batch(1, 1)).await, Ok(0));
        dns.set(&[]);
        assert_eq!(caller.consume(&batch(1, 1)).await, Ok(0));
        assert_eq!(caller.connections(), connections);
        assert_eq!(dialer.connect(PATIENCE).await.is_ok(), stale_after == NEVER, "stale addresses are not dialed");
    }
}

#[tokio::test]
async fn an_old_connection_is_replaced_and_probed_before_it_carries_messages() {
    let stock = Stock::start(DIALECTS[0]);
    let mut caller = Dns::of(&[stock.address]).callers(1, Duration::ZERO).remove(0);
    assert_eq!([caller.consume(&batch(2, 1)).await, caller.consume(&batch(3, 1)).await], [Ok(0), Ok(0)]);
    assert_eq!(stock.consumer.calls.lock().unwrap().iter().map(Vec::len).collect::<Vec<_>>(), [0, 2, 0, 3]);
    assert!(stock.fake.accepted() >= 2 && !caller.is_connected());
}

#[tokio::test]
async fn a_replacement_that_is_not_served_costs_no_attempt() {
    let fake = Fake::start(|number, mut stream| {
        if number == 0 {
            answer_all(&mut stream, 0);
        }
    });
    let mut caller = Dns::of(&[fake.address]).callers(1, Duration::ZERO).remove(0);
    assert_eq!(caller.consume(&batch(1, 1)).await, Ok(0));
    let error = caller.consume(&batch(1, 1)).await.unwrap_err();
    assert!(error.is_connect(), "{error}");
}

/// Answers each framed call with its own arguments.
fn echo_broker() -> Fake {
    Fake::start(|_, mut stream| {
        let mut length = [0; 4];
        while stream.read_exact(&mut length).is_ok() {
            let mut frame = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut frame).unwrap();
            frame[3] = 2;
            stream.write_all(&[&length[..], &frame].concat()).unwrap();
        }
    })
}

#[tokio::test]
async fn a_client_changes_brokers_unless_calls_or_scanners_are_open() {
    let brokers = [echo_broker(), echo_broker()];
    let accepted = || [brokers[0].accepted(), brokers[1].accepted()];
    let dns = Dns::of(&[brokers[0].address, brokers[1].address]);
    let client = RpcClient::with_dial_options(&ClientOptions::new(vec![NAME.to_owned()]), dns.options(Duration::ZERO));
    let call = async |method| client.call_encoded(method, vec![0].into()).await.unwrap();
    let pending = client.start("putMessages", vec![0].into()).await.unwrap();
    call("putMessages").await;
    pending.reply().await.unwrap();
    assert_eq!(accepted().iter().sum::<usize>(), 1);
    call("messageScannerOpen").await;
    assert_eq!(accepted(), [1, 1]);
    call("messageScannerGetList").await;
    assert_eq!(accepted(), [1, 1]);
}

#[tokio::test]
async fn a_reply_with_the_wrong_method_name_acknowledges_nothing() {
    let fake = Fake::start(|_, mut stream| {
        let mut bytes = reply(read_call(&mut stream).unwrap().0, 0);
        bytes[8..15].copy_from_slice(b"discard");
        stream.write_all(&bytes).unwrap();
    });
    let error = plain_caller(fake.address, PATIENCE).consume(&batch(3, 1)).await.unwrap_err();
    assert!(
        matches!(&error, CallError::BadReply { reason, .. } if reason == r#"wrong method name "discardMessages""#),
        "{error}"
    );
}

#[tokio::test]
async fn an_error_names_the_transport_or_protocol_that_may_be_wrong() {
    let stock = Stock::start(DIALECTS[0]);
    for (transport, protocol, flags) in [
        (Some(Transport::Framed), None, "; --transport framed may not match"),
        (None, Some(Protocol::Compact), "; --protocol compact may not match"),
        (Some(Transport::Framed), Some(Protocol::Binary), "; --transport framed or --protocol binary may not match"),
    ] {
        let mut caller = EndpointCaller::new(EndpointOptions { transport, protocol, ..options(stock.address) }, Arc::default());
        let error = caller.consume(&batch(1, 1)).await.unwrap_err();
        assert!(caller.describe(&error).contains(flags), "{}", caller.describe(&error));
    }
    let mut right = plain_caller(stock.address, PATIENCE);
    assert_eq!(right.consume(&batch(1, 1)).await, Ok(0));
    let slow = CallError::Timeout { address: stock.address.to_string(), after: PATIENCE };
    assert_eq!(right.describe(&slow), slow.to_string());
}

#[tokio::test]
async fn a_shared_batch_is_not_kept_while_the_reply_is_awaited() {
    let fake = Fake::start(|_, mut stream| while read_call(&mut stream).is_some() {});
    let mut slices = batch(3, 100_000);
    slices[0].bytes = slices[0].bytes.to_vec().into();
    let (slices, written) = (Arc::new(slices), std::sync::atomic::AtomicBool::new(false));
    let (weak, mut caller) = (Arc::downgrade(&slices), plain_caller(fake.address, PATIENCE));
    let freed = async {
        while !written.load(Ordering::Acquire) {
            tokio::time::sleep(SOON).await;
        }
        assert!(Arc::into_inner(slices).unwrap()[0].bytes.is_unique());
    };
    tokio::select! {
        result = caller.consume_shared(&weak, &written) => panic!("{result:?}"),
        () = freed => {}
    }
    assert!(matches!(caller.consume_shared(&weak, &written).await, Err(CallError::Closed { .. })));
}
