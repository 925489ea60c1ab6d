//! Workers that attach again do not take turns at their subscriber's lock.

use hqueue_protocol::generated::TRegistration;
use hqueue_tests::Broker;
use hqueue_tests::cluster::SESSION;
use hqueue_tests::gateway::registration;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::stream::Stream;

use crate::cluster::start;

const WORKERS: usize = 30;
const LOCK: &str = "/queues/q/changing/s";

/// Creates the subscriber, and returns the request of a worker that has been attached to it.
fn returning(broker: &Broker) -> TRegistration {
    broker.create("q", 2);
    let (_, attached) = Stream::attach(broker, "first");
    TRegistration { queue_i_d: attached.queue_i_d, worker_i_d: Some("w".to_owned()), ..registration("s", "") }
}

#[test]
fn only_a_worker_that_changes_the_subscriber_takes_its_lock() {
    let server = Postgres::start_with(&["fsync = off"]);
    let [broker] = &start([&server.url()], SESSION);
    let request = returning(broker);
    server.sql(&format!(
        "CREATE TABLE locks ();
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
             AS 'BEGIN INSERT INTO public.locks DEFAULT VALUES; RETURN NEW; END';
         CREATE TRIGGER note AFTER INSERT ON hqueue.nodes FOR EACH ROW WHEN (NEW.path = '{LOCK}') EXECUTE FUNCTION note()"
    ));
    std::thread::scope(|scope| {
        for worker in 0..WORKERS {
            let request = TRegistration { worker_i_d: Some(worker.to_string()), ..request.clone() };
            scope.spawn(move || Stream::try_attach(broker, &format!("host-{worker}"), request).unwrap());
        }
    });
    assert_eq!(server.sql("SELECT count(*) FROM locks"), "0");

    Stream::try_attach(broker, "other", TRegistration { topics: Some(vec!["t".into()]), ..request }).unwrap();
    assert_eq!(server.sql("SELECT count(*) FROM locks"), "1");
}

#[test]
fn a_worker_is_refused_if_another_broker_deletes_the_subscriber_while_it_returns() {
    let server = Postgres::start_with(&["fsync = off"]);
    let [broker] = &start([&server.url()], SESSION);
    let request = returning(broker);
    let locks = format!("SELECT count(*) FROM hqueue.nodes WHERE path = '{LOCK}'");
    server.wait_until(&locks, "0");
    server.sql(&format!("INSERT INTO hqueue.nodes (path, parent, payload) VALUES ('{LOCK}', '/queues/q/changing', 'other')"));
    std::thread::scope(|scope| {
        let attach = scope.spawn(|| Stream::try_attach(broker, "latecomer", request));
        let registered = "SELECT count(*) FROM hqueue.nodes WHERE position('latecomer' IN payload) > 0";
        server.wait_until(registered, "2");
        server.sql(&format!("DELETE FROM hqueue.nodes WHERE path IN ('{LOCK}', '/queues/q/subscribers/s')"));
        let error = format!("{:?}", attach.join().unwrap().unwrap_err());
        assert!(error.contains("is being changed"), "{error}");
        server.wait_until(registered, "0");
    });
}
