//! Cases that a broker cannot be made to produce on demand.

use hqueue_postgres::{Loader, QueueLoader};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, TopicTable};
use hqueue_storage::engine::Summary;
use hqueue_storage::store::Block;
use hqueue_tests::postgres::Postgres;
use uuid::Uuid;

#[tokio::test]
async fn a_block_is_split_at_gaps_in_its_ids_and_a_wrong_count_fails() {
    let server = Postgres::start();
    let mut ids = [(5, 0), (5, 1), (6, 0), (9, 0), (9, 1)].into_iter().map(|(ms, sequence)| MessageId::new(ms, sequence));
    let mut batch = PutBatch::default();
    for _ in 0..ids.len() {
        batch.push(b"t", b"v", &[]);
    }
    let part = batch.seal(0, || ids.next().unwrap()).unwrap();
    let block = Block {
        partition: 0,
        number: 70,
        arrival_ms: 9,
        first: part.first,
        last: part.last,
        count: part.count,
        topics: TopicTable::Many,
        parts: vec![part],
    };

    let loader = Loader::begin(server.url().parse().unwrap()).await.unwrap();
    loader.register_queue("q", Uuid::nil()).await.unwrap();
    let mut queue = QueueLoader::begin(&loader, Uuid::nil(), vec![Summary::default()]).await.unwrap();
    queue.add_block(&block).await.unwrap();
    assert_eq!(queue.finish(6).await.unwrap_err().to_string(), "the source has 6 messages, but the copy has 5");
    let rows =
        format!("SELECT string_agg(number || '+' || messages, ' ' ORDER BY last_id) FROM hqueue.blocks_{}", Uuid::nil().simple());
    assert_eq!(server.sql(&rows), "70+2 72+1 73+2");
}
