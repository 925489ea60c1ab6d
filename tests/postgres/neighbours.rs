//! Puts that wait for one queue's table leave the broker's memory to other queues.

use std::io::Write;
use std::thread::{self, ScopedJoinHandle};

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TPublishRequest};
use hqueue_protocol::rpc::{Method, Publish, PublishArgs};
use hqueue_protocol::wire::Protocol;
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::raw::{binary_call, connect};
use hqueue_tests::{Broker, PATIENCE, Setup, refusal, wait};

use crate::cluster::{setup, table};

const LARGE: usize = 1_000_000;

fn start() -> (Postgres, Broker) {
    let server = Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1"]);
    let broker = Broker::with(Setup { flags: vec!["--memory-limit=64MiB".to_owned()], ..setup(&server.url(), "30s") });
    create(&broker, "healthy");
    (server, broker)
}

/// Creates a queue with one message, and returns its table.
fn create(broker: &Broker, queue: &str) -> String {
    broker.create(queue, 1);
    broker.put(queue, 0, &["first"]);
    format!("hqueue.{}", table(broker, queue))
}

fn put(broker: &Broker, queue: &str, bytes: usize) -> thrift::Result<()> {
    broker.gateway().put_message(queue.into(), to_put("t", vec![0; bytes]))
}

/// Makes a large put, which may get `BUSY`.
fn is_stored(broker: &Broker, queue: &str) -> bool {
    let result = put(broker, queue, LARGE);
    if result.is_ok() {
        return true;
    }
    assert_eq!(refusal(result).code, TErrorCode::BUSY);
    false
}

fn unanswered(puts: &[ScopedJoinHandle<'_, bool>]) -> usize {
    puts.iter().filter(|put| !put.is_finished()).count()
}

fn count_stored(puts: Vec<ScopedJoinHandle<'_, bool>>) -> usize {
    puts.into_iter().map(|put| usize::from(put.join().unwrap())).sum()
}

fn used(broker: &Broker, pool: &str) -> usize {
    broker.metrics().sum("hqueue_memory_used_bytes", &[&format!("pool=\"{pool}\"")]) as usize
}

#[test]
fn locked_queues_refuse_what_does_not_fit_and_store_the_rest_later() {
    let (server, broker) = &start();
    let queues: Vec<_> = (0..24).map(|n| format!("locked{n}")).collect();
    let tables: Vec<_> = queues.iter().map(|queue| create(broker, queue)).collect();
    server.sql(&format!("BEGIN; LOCK {}; PREPARE TRANSACTION 'rewrite'", tables.join(", ")));
    let stored = thread::scope(|scope| {
        let puts: Vec<_> = queues.iter().chain(&queues).map(|queue| scope.spawn(move || is_stored(broker, queue))).collect();
        for _ in 0..10 {
            put(broker, "healthy", LARGE).unwrap();
        }
        wait("half of the memory is free", PATIENCE, || unanswered(&puts) <= 2);
        server.sql("COMMIT PREPARED 'rewrite'");
        count_stored(puts)
    });
    for queue in &queues {
        put(broker, queue, LARGE).unwrap();
    }
    assert_eq!(queues.iter().map(|queue| broker.scan(queue, 0).len()).sum::<usize>(), 2 * queues.len() + stored);
}

#[test]
fn a_large_put_waits_for_a_lock_while_there_is_memory() {
    let (server, broker) = &start();
    server.sql(&format!("BEGIN; LOCK {}; PREPARE TRANSACTION 'rewrite'", create(broker, "q")));
    thread::scope(|scope| {
        scope.spawn(|| put(broker, "q", LARGE).unwrap());
        wait("the lock has lasted for seconds", PATIENCE, || broker.log().contains("a queue's table is locked"));
        server.sql("COMMIT PREPARED 'rewrite'");
    });
    assert_eq!(broker.scan("q", 0).len(), 2);
}

/// The store cannot tell this from a slow write, so the puts that it has taken wait.
#[test]
fn large_puts_bypass_those_of_a_queue_that_hangs() {
    let (server, broker) = &start();
    server.sql(&format!(
        "CREATE TABLE public.gate (); GRANT SELECT ON public.gate TO PUBLIC;
         CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS
             'BEGIN WHILE NOT EXISTS (TABLE public.gate) LOOP PERFORM pg_sleep(0.1); END LOOP; RETURN NEW; END';
         CREATE TRIGGER hang BEFORE INSERT ON {} FOR EACH ROW EXECUTE FUNCTION hang()",
        create(broker, "hanging")
    ));
    let stored = thread::scope(|scope| {
        let puts: Vec<_> = (0..12).map(|_| scope.spawn(|| is_stored(broker, "hanging"))).collect();
        wait("the queue has taken all that it can", PATIENCE, || used(broker, "bypassing_requests") >= 2 * LARGE);
        for _ in 0..3 {
            put(broker, "healthy", LARGE).unwrap();
        }
        wait("the puts without memory are refused", PATIENCE, || unanswered(&puts) < 8);
        wait("they hold nothing", PATIENCE, || {
            used(broker, "bypassing_requests") < 3 * LARGE && used(broker, "requests") < 8 * LARGE
        });
        server.sql("INSERT INTO public.gate DEFAULT VALUES");
        count_stored(puts)
    });
    assert_eq!(broker.scan("hanging", 0).len(), 1 + stored);
    assert_eq!(used(broker, "bypassing_requests"), 0);
}

#[test]
fn a_put_whose_client_has_gone_is_charged_until_the_store_is_done() {
    let (server, broker) = &start();
    let tables = [create(broker, "q"), "hqueue.delayed".to_owned()];
    for (table, delay_ms) in tables.iter().zip([None, Some(1)]) {
        server.sql(&format!("BEGIN; LOCK {table}; PREPARE TRANSACTION 'rewrite'"));
        let request = TPublishRequest { messages: Some(vec![to_put("t", vec![0; 100_000])]), delay_ms, ..Default::default() };
        let args = Publish::encode_args(Protocol::Binary, &PublishArgs { queue_name: "q".into(), request });
        let mut socket = connect(broker.port(), PATIENCE);
        // The unread reply makes closing reset the connection.
        socket.write_all(&[binary_call("unknown", &[0]), binary_call(Publish::NAME, &args)].concat()).unwrap();
        wait("the put has arrived", PATIENCE, || used(broker, "requests") >= args.len() - (16 << 10));
        assert_eq!(used(broker, "abandoned_puts"), 0);
        drop(socket);
        wait("its queue is charged", PATIENCE, || used(broker, "abandoned_puts") > 100_000);
        server.sql("COMMIT PREPARED 'rewrite'");
        wait("the memory is returned", PATIENCE, || used(broker, "abandoned_puts") == 0);
    }
}
