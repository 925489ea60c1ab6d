//! Attached consumers: the stream as stock Thrift sees it, and `subscribe --attach`.

use std::io::Write;

use hqueue_protocol::generated::{TAttached, TConsumerFrame, TErrorCode, THQueueServiceSyncClient, TPush};
use hqueue_tests::gateway::registration;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::security::{Security, reload};
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, Follower, PATIENCE, free_port, refusal, wait};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn one_stream_carries_all_partitions_and_results_in_any_order() {
    let broker = Broker::start();
    broker.create("q", 4);
    (0..4).for_each(|partition| drop(broker.put("q", partition, &["a", "b"])));
    let (mut stream, attached) = Stream::attach(&broker, "laptop");
    assert_eq!(
        attached,
        TAttached::new(broker.address(), vec![broker.address()], 1000, attached.queue_i_d.clone(), None, None, None, None, None)
    );
    let mut pushes = Vec::new();
    while pushes.len() < 4 {
        pushes.extend(stream.pushes());
    }
    pushes.sort_by_key(|push| push.partition_i_d);
    for (push, partition) in pushes.iter().zip(0..) {
        let expected = TPush::new(
            push.push_i_d,
            b"q".to_vec(),
            partition,
            1,
            "partition".to_owned(),
            push.messages.clone(),
            None,
            None,
            None,
        );
        assert_eq!((push, push.messages.as_ref().unwrap().len()), (&expected, 2));
    }
    assert_eq!(broker.subscription("q", "s").endpoints(), ["attached://laptop"]);
    stream.write(&TConsumerFrame::new(None, true, None, None, None));
    pushes.iter().rev().for_each(|push| stream.answer(push));
    assert_eq!(stream.last_error(), None);
    let status = broker.subscription("q", "s");
    assert_eq!((status.lag(), status.endpoints(), status.last_error()), (0, vec![], ""));
}

#[test]
fn a_stream_ends_with_a_reason_and_loses_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.put("q", 0, &["a"]);
    for bad in ["", "a b", "a/b", &"a".repeat(129)] {
        let error = refusal(broker.gateway().attach("q".into(), registration("s", ""), bad.to_owned()));
        assert_eq!(error.code, TErrorCode::INVALID);
    }
    for garbage in [&[0, 0, 0, 2, 99, 99][..], &[0x7f, 0, 0, 0], &[0, 0, 0, 0]] {
        let (mut stream, _) = Stream::attach(&broker, "garbled");
        stream.0.write_all(garbage).unwrap();
        assert_eq!(stream.last_error(), None);
    }
    let (mut first, _) = Stream::attach(&broker, "twice");
    let (mut second, _) = Stream::attach(&broker, "twice");
    assert_eq!(first.last_error(), Some(TErrorCode::NOT_FOUND.0));
    assert_eq!(second.pushes()[0].attempt, Some(1));
    broker.run(&words("delete_subscriber q s --yes")).text();
    assert_eq!(second.last_error(), Some(TErrorCode::NOT_FOUND.0));
}

#[test]
fn a_message_that_crashes_its_consumer_is_dead_lettered_alone() {
    let broker = Broker::start();
    broker.create("q", 3);
    broker.run(&words("add_subscriber q s --from earliest --max-attempts 2 --retry-min 10ms --retry-max 50ms")).text();
    for partition in 0..3 {
        broker.put("q", partition, &["a", if partition == 1 { "poison" } else { "b" }, "c"]);
    }
    let is_poison = |push: &TPush| push.messages.iter().flatten().any(|message| message.value.as_deref() == Some(b"poison"));
    let mut restarts = 0..;
    let mut stream = Stream::attach(&broker, "first").0;
    wait("the rest is consumed", PATIENCE * 2, || {
        let pushes = stream.read().unwrap().pushes.unwrap_or_default();
        if pushes.iter().any(is_poison) {
            stream.0.shutdown(std::net::Shutdown::Both).unwrap();
            stream = Stream::attach(&broker, &format!("restart-{}", restarts.next().unwrap())).0;
        } else {
            pushes.iter().for_each(|push| stream.answer(push));
            stream.write(&TConsumerFrame::default());
        }
        broker.subscription("q", "s").has_no_lag()
    });
    assert_eq!(values(&letters(&broker, "q", "s")), ["poison"]);
}

#[test]
#[ignore = "slow"]
fn consumers_that_stop_reading_do_not_starve_others_of_memory() {
    let broker = Broker::with_flags(&["--memory-limit", "128MiB"]);
    broker.create("q", 16);
    let large = "x".repeat(3 << 20);
    broker.run(&words("add_subscriber q s --call-timeout 10m")).text();
    let _stalled: Vec<Stream> = (0..4)
        .map(|n| {
            let (mut stream, _) = Stream::attach(&broker, &format!("stalled-{n}"));
            let check = std::iter::from_fn(|| stream.read()).find_map(|frame| frame.pushes?.pop()).unwrap();
            stream.answer(&check);
            stream
        })
        .collect();
    let healthy = Follower::start(broker.words(&words("subscribe q --name healthy --from earliest --attach")));
    (0..16).for_each(|partition| drop(broker.put("q", partition, &[&large])));
    (0..16).for_each(|_| assert!(healthy.line().ends_with(&large)));
    assert_eq!(broker.subscription("q", "s").lag(), 16);
}

#[test]
fn a_token_is_enough_and_revoking_it_ends_the_stream() {
    let security = Security::init();
    security.add("mail", &["consume:orders:mail*"]);
    let broker = security.broker(&[]);
    let admin = security.client(&broker, "admin");
    admin.create("orders", 1);
    security.run(&broker, "mail", &words("subscribe orders --name billing --attach")).refused(1, &["consume:orders:billing"]);
    let follower =
        Follower::start(security.words(&broker, "mail", &words("subscribe orders --name mailer --from earliest --attach")));
    admin.put("orders", 0, "before").unwrap();
    assert!(follower.line().ends_with("\tbefore"));
    security.auth("remove", &["mail"]).text();
    reload(&broker);
    wait("it is detached", PATIENCE, || broker.log().contains("consumer detached"));
    admin.put("orders", 0, "after").unwrap();
    assert_eq!(follower.terminate(), (Some(0), vec![]));
}

#[test]
fn forwarding_posts_what_a_broker_would_and_passes_on_the_answer() {
    let (broker, folder) = (Broker::start(), tempfile::tempdir().unwrap());
    broker.create("q", 1);
    broker.run(&words("add_subscriber q s --max-attempts 2 --retry-min 10ms")).text();
    broker.run(&words("put q --topic t --key k --header colour=red first bad last")).text();
    let receiver = Receiver::start(|number, request| match request.body.as_str() {
        _ if number == 0 => status("429\r\nretry-after: 1"),
        _ if number < 3 => status("503"),
        "bad" => status("502"),
        _ => status("200"),
    });
    let secrets = folder.path().join("secrets");
    std::fs::write(&secrets, secret(1)).unwrap();
    let line = format!("subscribe q --name s --forward-to {} --secret-file {}", receiver.url(), secrets.display());
    let follower = Follower::start(broker.words(&words(&line)));
    assert!(follower.line().ends_with("\tfirst") && follower.line().ends_with("\tlast"));
    let requests = receiver.requests();
    let attempts: Vec<String> =
        requests.iter().skip(3).map(|request| request.body.clone() + &request.headers["hq-attempt"]).collect();
    assert_eq!(attempts, ["first1", "bad1", "bad2", "last1"]);
    assert!(requests[1].at - requests[0].at >= std::time::Duration::from_secs(1), "Retry-After is honoured");
    let header = |name| requests[0].headers[name].as_str();
    assert_eq!(["hq-queue", "hq-subscriber", "hq-topic", "hq-key", "hq-headers"].map(header), ["q", "s", "t", "k", "colour=red"]);
    assert!(header("webhook-signature").starts_with("v1,") && header("webhook-id") == requests[3].headers["webhook-id"]);
    broker.wait_for_no_lag("q", "s");
    assert!(letters(&broker, "q", "s")[0].to_string().contains("answered 502"));
    broker.run(&words("subscribe q --name s --forward-to localhost:80")).refused(2, &["http"]);
}

#[test]
fn a_listening_subscriber_says_that_it_cannot_be_reached() {
    let (broker, log) = (Broker::start(), tempfile::NamedTempFile::new().unwrap());
    broker.create("q", 1);
    let unreachable = format!("127.0.0.1:{}", free_port());
    let line = format!("subscribe q --name s --listen 127.0.0.1:0 --advertise {unreachable}");
    let _follower = Follower::with_errors(broker.words(&words(&line)), log.reopen().unwrap().into());
    wait("it warns", PATIENCE, || std::fs::read_to_string(log.path()).unwrap().contains("no broker has reached this subscriber"));
    assert!(broker.subscription("q", "s").last_error().contains(&format!("cannot connect to {unreachable}")));
}
