//! The history against a table in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_delivery::Stale;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Row;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::codec::decode;
use super::rows::rows_of;
use super::{Journal, Noted, StoredPast, SubscriberId};
use crate::memory::{Budget, Share, Tenant};
use crate::partition::TopicFilter;
use crate::subscription::outcome::{Exchange, Outcome};
use crate::subscription::report::{Attempt, AttemptFilter, Call, CallLog, Calls, InFlightCall, LogEntry, Mover, What};
use crate::tasks::TaskScope;
use crate::time::Moment;

#[derive(Debug, Default)]
struct Table {
    rows: BTreeMap<Bytes, Bytes>,
    delay: Duration,
    is_failing: bool,
    scanned: usize,
}

#[derive(Debug, Default)]
struct SharedTable(Mutex<Table>);

impl HistoryTable for SharedTable {
    fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        let delay = self.0.lock().delay;
        Box::pin(async move {
            sleep(delay).await;
            let mut table = self.0.lock();
            if table.is_failing {
                return Err(StoreError::Remote { what: "writing", reason: "it is down".to_owned(), retryable: true });
            }
            table.rows.extend(rows.into_iter().map(|row| (row.key, row.value)));
            Ok(())
        })
    }

    fn scan(&self, _: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        let delay = self.0.lock().delay;
        Box::pin(async move {
            sleep(delay).await;
            let mut table = self.0.lock();
            let rows: Vec<Row> = table.rows.range(keys).take(limit).map(|(key, value)| (key.clone(), value.clone())).collect();
            table.scanned += rows.len();
            Ok(rows)
        })
    }
}

/// One life of a broker with one subscriber.
struct Rig {
    table: Arc<SharedTable>,
    journal: Arc<Journal>,
    calls: Calls,
    memory: Budget,
}

impl Rig {
    fn new() -> Self {
        Moment::follow_paused_clock();
        Self::on(Arc::default())
    }

    fn on(table: Arc<SharedTable>) -> Self {
        let memory = Budget::new(1 << 20, Share::All);
        let journal = Arc::new(Journal::new(Arc::clone(&table) as _, memory.count(Tenant::BROKER, 0), TaskScope::current()));
        let calls = Calls::new(&Arc::new(CallLog::new(1 << 20)), Some(Arc::clone(&journal)), Default::default());
        calls.set_keeps_history(true);
        Self { table, journal, calls, memory }
    }

    async fn restart(self) -> Self {
        self.calls.store().await;
        Self::on(self.table)
    }

    async fn stored(&self, id: MessageId) -> Vec<LogEntry> {
        let mut past = StoredPast::new(&self.journal, 0, id, None);
        past.read_cell().await.unwrap();
        past.read_ranges(self.calls.id(), None).await.unwrap();
        past.of(self.calls.id()).to_vec()
    }

    /// Returns the attempts of all pages, and the number of pages.
    async fn pages(&self, mut filter: AttemptFilter, limit: usize) -> (Vec<Attempt>, usize) {
        let mut all = Vec::new();
        let mut pages = 0;
        loop {
            let page = self.calls.list(vec![0], &filter, limit).await.unwrap();
            let Some(last) = page.last() else { return (all, pages) };
            filter.before = Some(last.cursor());
            pages += 1;
            all.extend(page.into_iter().filter(|attempt| !attempt.ends_search));
        }
    }
}

fn id(number: i64) -> MessageId {
    MessageId::new(1_700_000_000_000 + number, 0)
}

/// `attempts` is `None` for a call that does not count as one.
fn call(ids: &[MessageId], outcome: &Outcome, attempts: Option<u32>) -> Call {
    let sent = InFlightCall {
        first: ids[0],
        last: ids[ids.len() - 1],
        gaps: Vec::new(),
        messages: ids.len().try_into().unwrap(),
        endpoint: "worker-1".into(),
        began: Moment(1_799_999_999_990),
        attempts: attempts.unwrap_or(0),
        is_redelivery: false,
    };
    let exchange = Exchange { error_status: Some(500), batch_id: Some(ids[0].to_string().into()), ..Exchange::default() };
    let runs = ids.chunk_by(|one, next| one.successor() == *next).map(|run| run[0]..=run[run.len() - 1]);
    Call { ids: runs.collect(), ..Call::ended(sent, outcome, attempts.is_some(), ids, exchange) }
}

fn success(ids: &[MessageId]) -> What {
    What::Call(call(ids, &Outcome::Consumed(ids.len().try_into().unwrap()), Some(0)))
}

#[tokio::test(start_paused = true)]
async fn a_lookup_finds_exactly_the_call_of_its_message_in_a_few_rows() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut ids = vec![MessageId::new(id(0).timestamp, i16::MAX - 600)];
    for number in 0..6000 {
        let last = ids[number];
        let is_new_put = number > 2000 && random.u8(..10) == 0;
        ids.push(if is_new_put { MessageId::new(last.timestamp + random.i64(1..100), 0) } else { last.successor() });
    }
    let mut runs: Vec<_> = ids.chunks(7).collect();
    random.shuffle(&mut runs);
    let rig = Rig::new();
    let mut leaders = BTreeMap::new();
    for group in runs[100..].chunks(3) {
        let carried = Vec::from_iter(BTreeSet::from_iter(group.concat()));
        leaders.extend(carried.iter().map(|id| (*id, carried[0])));
        rig.calls.note(0, success(&carried));
        sleep(Duration::from_millis(300)).await;
    }
    let rig = rig.restart().await;
    for id in ids {
        let found: Vec<_> =
            rig.stored(id).await.iter().map(|entry| MessageId::from(entry.to_attempt(0).unwrap().first)).collect();
        assert_eq!(found, Vec::from_iter(leaders.get(&id).copied()), "{id}");
        assert!(std::mem::take(&mut rig.table.0.lock().scanned) <= 512 / 7 + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_with_the_same_name_starts_without_history() {
    let rig = Rig::new();
    rig.calls.note(0, success(&[id(1)]));
    let rig = rig.restart().await;
    assert_eq!(rig.stored(id(1)).await.len(), 1);
    rig.calls.set_created(5);
    assert!(rig.stored(id(1)).await.is_empty());
    assert_eq!(rig.pages(AttemptFilter::default(), 10).await.0, []);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_keeps_failing_leaves_few_entries() {
    let rig = Rig::new();
    for attempt in 0..1000 {
        rig.calls.note(0, What::Call(call(&[id(1)], &Outcome::Failed("no".into()), Some(attempt))));
        rig.calls.note(0, What::Call(call(&[id(2)], &Outcome::Unsent("refused".into()), None)));
    }
    rig.calls.note(0, success(&[id(1)]));
    let rig = rig.restart().await;
    assert_eq!((rig.stored(id(1)).await.len(), rig.stored(id(2)).await.len()), (26, 25));
}

#[tokio::test(start_paused = true)]
async fn pages_have_each_call_once_from_memory_and_from_the_store() {
    let mut rig = Rig::new();
    for number in 0..300 {
        let failure = What::Call(call(&[id(-number)], &Outcome::Failed("no".into()), Some(0)));
        rig.calls.note(0, if number % 4 == 0 { failure } else { success(&[id(-number)]) });
        if number == 150 {
            rig = rig.restart().await;
        } else if number % 20 == 0 {
            sleep(Duration::from_millis(200)).await;
        }
    }
    let (all, _) = rig.pages(AttemptFilter::default(), 7).await;
    assert_eq!(all.len(), 300);
    assert!(all.is_sorted_by(|one, next| one.cursor() > next.cursor()));
}

#[tokio::test(start_paused = true)]
async fn a_long_search_continues_on_the_next_page() {
    let rig = Rig::new();
    for number in 0..5000 {
        rig.calls.note(0, success(&[id(number)]));
        sleep(Duration::from_millis(300)).await;
    }
    let rig = rig.restart().await;
    rig.table.0.lock().delay = Duration::from_millis(500);
    let (found, pages) = rig.pages(AttemptFilter { batch_id: Some(id(3).to_string()), ..AttemptFilter::default() }, 10).await;
    assert_eq!((found.len(), pages), (1, 3));
}

#[tokio::test(start_paused = true)]
async fn progress_waits_for_a_working_store_and_only_once_for_a_slow_one() {
    let rig = Rig::new();
    for (delay_ms, waited_ms) in [(20, 20), (5000, 500), (5000, 0)] {
        rig.table.0.lock().delay = Duration::from_millis(delay_ms);
        rig.calls.note(0, success(&[id(1)]));
        let began = Instant::now();
        rig.calls.store().await;
        assert_eq!(began.elapsed().as_millis(), waited_ms);
        sleep(Duration::from_secs(10)).await;
    }
    assert_eq!((rig.memory.used(), rig.journal.notice()), (0, None));
}

#[tokio::test(start_paused = true)]
async fn an_outage_loses_only_what_does_not_fit_in_memory() {
    let rig = Rig::new();
    rig.table.0.lock().is_failing = true;
    rig.calls.note(0, success(&[id(0)]));
    sleep(Duration::from_secs(60)).await;
    assert!(rig.journal.notice().unwrap().starts_with("cannot be stored"));
    assert_eq!(rig.stored(id(0)).await.len(), 1);
    for number in 1..10_000 {
        rig.calls.note(0, success(&[id(number)]));
    }
    assert!(rig.memory.used() <= rig.memory.max());
    rig.table.0.lock().is_failing = false;
    sleep(Duration::from_secs(5)).await;
    assert!(rig.journal.notice().is_some_and(|text| text.starts_with("lost entries") && text.contains("it is down")));
    assert_eq!(rig.memory.used(), 0);
    assert_eq!([rig.stored(id(0)).await.len(), rig.stored(id(100)).await.len(), rig.stored(id(9999)).await.len()], [1, 1, 0]);
}

/// One entry of each kind.
fn samples() -> Vec<Noted> {
    let outcomes = [
        Outcome::Consumed(1),
        Outcome::BUSY,
        Outcome::Rejected("rejected".into()),
        Outcome::Failed("failed".into()),
        Outcome::Lost("lost".into()),
    ];
    let movers =
        [Mover::Seek, Mover::Hand, Mover::Filter, Mover::Interruption, Mover::Task(Stale::Expired), Mover::Task(Stale::Missed)];
    let filter = TopicFilter::new(vec![b"t".to_vec()], Filter::default().topic_prefix("p").header("h", "v"));
    let mut all = Vec::from(outcomes.map(|outcome| What::Call(call(&[id(1)], &outcome, Some(2)))));
    all.extend(movers.map(|by| What::Skipped { by, ids: [id(2)..=id(2), id(4)..=id(4)].into_iter().collect() }));
    all.push(What::Buried { id: id(1), attempts: 3, error: "dead".into() });
    all.push(What::Moved { by: Mover::Commit, from: id(1), to: id(9) });
    all.push(What::Topics { before: filter, to: id(9) });
    let entries =
        all.into_iter().zip(1_843_200_000_002_000..).map(|(what, order)| LogEntry { at: Moment(1_800_000_000_000), order, what });
    entries.map(|entry| Noted { partition: 0, subscriber: SubscriberId::new("tasks", 7), entry }).collect()
}

#[test]
fn the_stored_format_stays_the_same() {
    let rows = rows_of(&samples(), 1);
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let lines: Vec<_> = rows.iter().map(|row| format!("{} {}", hex(&row.key), hex(&row.value))).collect();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/fixtures/history-rows.txt");
    assert_eq!(lines, Vec::from_iter(std::fs::read_to_string(fixture).unwrap().lines()));
    let decoded: BTreeSet<_> =
        rows.iter().flat_map(|row| decode(&row.value, None).unwrap()).map(|entry| format!("{entry:?}")).collect();
    assert_eq!(decoded, samples().iter().map(|noted| format!("{:?}", noted.entry)).collect());
}

#[test]
fn the_stored_form_of_duplicates_stays_the_same() {
    let mut noted = samples().remove(0);
    noted.entry.what = What::Skipped { by: Mover::Task(Stale::Duplicate), ids: [id(2)..=id(2)].into_iter().collect() };
    let stored = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/fixtures/v9/duplicates.row")).unwrap();
    assert_eq!(rows_of(std::slice::from_ref(&noted), 1)[0].value, stored);
    assert_eq!(format!("{:?}", decode(&stored, None).unwrap()), format!("{:?}", [noted.entry]));
}

#[test]
fn stack_traces_follow_the_row_and_are_stored_once() {
    let mut noted = samples();
    let plain = rows_of(&noted, 1).remove(0).value;
    for (index, trace) in [(2, "b"), (3, "a"), (4, "b")] {
        let What::Call(call) = &mut noted[index].entry.what else { panic!("it is a call") };
        call.trace = Some(trace.to_owned());
    }
    let stored = [&plain[..], &[2, 1, b'a', 1, 3, 1, b'b', 2, 2, 4]].concat();
    assert_eq!(rows_of(&noted, 1)[0].value, stored);
    assert_eq!(format!("{:?}", decode(&stored, None).unwrap()[4]), format!("{:?}", noted[4].entry));
}

#[test]
fn a_row_that_is_cut_short_is_ignored_and_other_damage_causes_no_panic() {
    for row in rows_of(&samples(), 1) {
        for at in 0..row.value.len() {
            assert!(decode(&row.value[..at], None).is_none());
            for byte in [0, 0x7f, 0xff] {
                let mut damaged = row.value.to_vec();
                damaged[at] = byte;
                decode(&damaged, None);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_history_only_failures_are_stored_and_a_new_owner_recalls_them() {
    let rig = Rig::new();
    rig.calls.set_keeps_history(false);
    let error = "answered 500; response body: no stock";
    let failed = call(&[id(1)], &Outcome::Failed(error.into()), Some(0));
    rig.calls.note(0, What::Call(Call { trace: Some("at line 7".into()), ..failed }));
    rig.calls.note(0, What::Call(call(&[id(1)], &Outcome::Consumed(1), Some(1))));
    let rig = rig.restart().await;
    let (listed, _) = rig.pages(AttemptFilter::default(), 9).await;
    let shown: Vec<_> = listed.iter().map(|attempt| (attempt.error.as_deref(), attempt.trace.as_deref())).collect();
    assert_eq!(shown, [(Some(error), Some("at line 7"))]);
    assert_eq!(rig.calls.last_trace(0, id(1)), None);
    rig.calls.recall(0).await;
    assert_eq!(rig.calls.last_trace(0, id(1)).as_deref(), Some("at line 7"));
}

#[tokio::test(start_paused = true)]
async fn a_flood_stores_all_its_failures_and_few_of_its_traces() {
    let rig = Rig::new();
    for number in 0..300 {
        let failed = call(&[id(number)], &Outcome::Failed("no".into()), Some(0));
        rig.calls.note(0, What::Call(Call { trace: Some(format!("trace {}", number % 7)), ..failed }));
    }
    let mut other = Call { trace: Some("of another task".into()), ..call(&[id(300)], &Outcome::Failed("no".into()), Some(0)) };
    other.details.as_mut().unwrap().topic = Some("other".into());
    rig.calls.note(0, What::Call(other));
    let (mut listed, _) = rig.restart().await.pages(AttemptFilter::default(), 1000).await;
    assert_eq!(listed.remove(0).trace.unwrap(), "of another task");
    let traces: Vec<_> = listed.into_iter().rev().map(|attempt| attempt.trace).collect();
    assert_eq!(traces, Vec::from_iter((0..300).map(|number| (number <= 200).then(|| format!("trace {}", number % 7)))));
}

#[tokio::test(start_paused = true)]
async fn an_imported_failure_counts_once() {
    let rig = Rig::new();
    // This entry takes the first order of the millisecond.
    rig.calls.note(0, What::Call(call(&[id(0)], &Outcome::Consumed(1), Some(0))));
    rig.calls.note(0, What::Call(call(&[id(1)], &Outcome::Failed("no".into()), Some(0))));
    let rig = rig.restart().await;
    let known = Attempt { trace: Some("at line 7".into()), ..rig.pages(AttemptFilter::default(), 9).await.0.remove(0) };
    let failures = [Attempt { number: 2, ended_ms: known.ended_ms + 1, ..known.clone() }, known];
    for _ in 0..2 {
        rig.journal.import(rig.calls.id(), &failures).await.unwrap();
        assert_eq!(rig.pages(AttemptFilter::default(), 9).await.0[..2], failures);
        let stored = rig.stored(id(1)).await;
        let events = rig.calls.of(0, id(1), &stored);
        assert_eq!((stored.len(), events.len(), format!("{events:?}").matches("at line 7").count()), (3, 2, 2));
    }
}
