//! The notice about an outbox that no running broker relays.

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use super::rig::{database, member, put_numbers, relay, wait_for_state, wait_for_status, wait_until_relayed};

const NOTICE: &str = "no running broker relays the outbox";

fn notices(broker: &Broker) -> usize {
    broker.run(&["status"]).text().matches(NOTICE).count()
}

fn forget(broker: &Broker) -> usize {
    broker.run(&["outbox", "forget"]).text().lines().count()
}

#[test]
fn a_start_without_the_flag_gives_a_notice_until_it_is_cleared() {
    let server = database();
    let mut broker = relay(&server);
    broker.create("q", 1);
    put_numbers(&server, "q", 1);
    wait_until_relayed(&server);
    assert_eq!((notices(&broker), forget(&broker)), (0, 0));

    broker.stop();
    broker.set_flags(Vec::new());
    broker.restart();
    wait_for_status(&broker, NOTICE);
    assert!(broker.run(&["status", "q", "--check"]).text().contains(NOTICE));
    assert!(broker.metrics().sum("hqueue_problem", &["kind=\"no_relay\""]) > 0.0);

    assert_eq!(forget(&broker), 1);
    wait("the notice ends", PATIENCE, || notices(&broker) == 0);
    assert_eq!(forget(&broker), 0);
}

#[test]
fn a_cluster_gets_one_notice_while_none_of_its_running_brokers_has_the_flag() {
    let server = database();
    let store = Postgres::start();
    let others = [member(&store.url(), &[]), member(&store.url(), &[])];
    let mut relaying = member(&store.url(), &["--outbox", &server.url()]);
    wait_for_state(&relaying, "active");
    wait("the others know it", PATIENCE, || {
        others.iter().all(|broker| broker.run(&["status"]).text().contains(&relaying.address()))
    });
    assert_eq!((notices(&others[0]), forget(&others[0])), (0, 0));

    relaying.stop();
    wait("the notice", PATIENCE, || others.iter().all(|broker| notices(broker) == 1));
    relaying.restart();
    wait("the notice ends", PATIENCE, || notices(&others[0]) == 0);
}
