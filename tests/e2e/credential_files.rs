//! Running clients pick up a rotated token.

use std::fs;

use hqueue::Credentials;
use hqueue_protocol::generated::TErrorCode;
use hqueue_tests::Follower;
use hqueue_tests::security::{Client, Security, code, reload};

#[test]
fn open_connections_and_subscribers_move_to_a_rotated_token() {
    let security = Security::init();
    security.add("shop", &["produce:q", "consume:q"]);
    let (broker, file) = (security.broker(&[]), security.path("shop.token"));
    security.client(&broker, "admin").create("q", 1);
    let (tls, source) = (Credentials::tls(security.connector(None)), file.clone());
    let load = move || fs::read_to_string(&source).map(|token| tls.clone().with_token(token.trim()));
    let client = Client::new(&broker, Credentials::reloading(load).unwrap());
    let subscribe = ["subscribe", "q", "--name", "s", "--from", "earliest", "--attach"];
    let follower = Follower::start(security.words(&broker, "shop", &subscribe));
    client.put("q", 0, "before").unwrap();
    assert!(follower.line().ends_with("before"));

    let rotated = security.auth("rotate", &["shop"]);
    fs::write(&file, "").unwrap();
    reload(&broker);
    assert_eq!(code(client.put("q", 0, "refused")), Some(TErrorCode::UNAUTHENTICATED));
    let is_detached = || !security.run(&broker, "admin", &["status", "q", "--format", "json"]).text().contains("attached://");
    hqueue_tests::wait("the subscriber is detached", hqueue_tests::PATIENCE, is_detached);
    fs::write(&file, rotated.text()).unwrap();
    client.put("q", 0, "after").unwrap();
    // The first message is repeated if the reload overtook its acknowledgement.
    assert!((0..2).any(|_| follower.line().ends_with("after")));
    assert_eq!(follower.terminate().0, Some(0));
}
