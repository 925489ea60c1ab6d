//! A schedule releases each occurrence once.

use bytes::Bytes;
use hqueue_protocol::stored::Naming;

use super::names::name;
use super::*;
use crate::delayed::{Change, Recurrence, Rejection, Row, Start};
use crate::disk::PowerCut;
use crate::expiry::BELIEVED_AFTER_MS;

const MINUTE_MS: i64 = 60_000;
const EVERY_MINUTE: Recurrence = Recurrence::Every { ms: MINUTE_MS };

pub(super) fn cron(expression: &str, zone: &str) -> Recurrence {
    let naming = Naming { cron: Some(expression.to_owned()), time_zone: Some(zone.to_owned()), ..Naming::default() };
    Recurrence::of(&naming).unwrap().unwrap()
}

impl Owner {
    pub(super) fn recurring(&self, key: &str, recurrence: Recurrence, start: Start, values: &[&str]) -> NewPut {
        NewPut::recurring(name(key, "n"), recurrence, start, &self.queue.store.now(), batch("t", values)).unwrap()
    }

    /// Returns the next due time.
    pub(super) async fn declare(&mut self, key: &str, recurrence: Recurrence, start: Start) -> i64 {
        let put = self.recurring(key, recurrence, start, &[key]);
        self.put_all(vec![put]).await.unwrap()[0].unwrap().handle.due_ms()
    }

    /// The `hq-due` of each released message of a key.
    pub(super) async fn occurrences(&self, key: &str) -> Vec<i64> {
        let messages = self.queue.all(PARTITION).await.messages.into_iter().filter(|message| message.value == key.as_bytes());
        let due = |fields: &[u8]| {
            let at = fields.windows(6).position(|window| window == b"hq-due").unwrap() + 10;
            std::str::from_utf8(&fields[at..at + 24]).unwrap().parse::<jiff::Timestamp>().unwrap().as_millisecond()
        };
        messages.map(|message| due(&message.fields)).collect()
    }

    /// The due time and the release time of each schedule's last run.
    async fn last_runs(&self) -> Vec<Option<(i64, i64)>> {
        let schedules = self.schedule.list_recurring(None, 9).await.unwrap();
        schedules.iter().map(|put| put.last_run().map(|run| (run.handle.due_ms(), run.released_ms))).collect()
    }

    async fn last_run_rows(&self) -> Vec<Row> {
        self.queue.store.delay_table().unwrap().scan(PARTITION, Bytes::from("f")..Bytes::from("g"), 100).await.unwrap()
    }

    /// Edits the stored rules. Another zone stands for a broker whose time zone database differs.
    pub(super) async fn edit_rules(&self, from: &[u8], to: &[u8]) {
        let table = self.queue.store.delay_table().unwrap();
        let mut changes = Vec::new();
        for (key, value) in table.scan(PARTITION, Bytes::from("d")..Bytes::from("i"), 10_000).await.unwrap() {
            if let Some(at) = value.windows(from.len()).position(|window| window == from) {
                changes.push(Change::put(key, [&value[..at], to, &value[at + from.len()..]].concat()));
            }
        }
        table.write(PARTITION, changes).await.unwrap();
    }
}

#[tokio::test]
async fn an_occurrence_is_released_once_and_renewed_wherever_it_is_interrupted() {
    for how in [PowerCut::KeepAll, PowerCut::LoseUnsynced] {
        for cut in 0.. {
            let mut rig = Rig::simulated();
            let mut owner = Owner::start(&rig).await;
            let first = owner.declare("a", EVERY_MINUTE, Start::Now).await;
            owner.put(MINUTE_MS, &["once"]).await.unwrap();
            owner.declare("b", EVERY_MINUTE, Start::Now).await;
            rig.clock.advance(MINUTE_MS + 1);
            rig.simulated.cut_power_after(Some(cut));
            let is_finished = owner.release_due().await.is_ok();
            rig.cut_power(how);
            drop(owner);
            let mut owner = Owner::start(&rig).await;
            for due_ms in [first, first + MINUTE_MS] {
                owner.release_due().await.unwrap();
                assert_eq!(owner.last_runs().await, [Some((due_ms, due_ms + 1)); 2], "{how:?} after {cut} operations");
                rig.clock.advance(MINUTE_MS);
            }
            assert_eq!(owner.texts().await, ["a", "once", "b", "a", "b"], "{how:?} after {cut} operations");
            assert_eq!(owner.occurrences("b").await, [first, first + MINUTE_MS]);
            assert_eq!(owner.schedule.list_recurring(None, 9).await.unwrap(), owner.schedule.list(None, 9).await.unwrap());
            assert_eq!((owner.schedule.totals().messages, owner.schedule.totals().schedules), (2, 2));
            if is_finished {
                break;
            }
        }
    }
}

#[tokio::test]
async fn an_outage_leaves_one_message_and_a_step_back_repeats_none() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("a", EVERY_MINUTE, Start::Now).await;
    rig.clock.advance(30 * MINUTE_MS + 500);
    assert_eq!(owner.declare("a", EVERY_MINUTE, Start::Now).await, first, "a declaration keeps an overdue occurrence");
    owner.release_due().await.unwrap();
    rig.clock.set_wall(first - MINUTE_MS);
    for _ in 0..=BELIEVED_AFTER_MS / MINUTE_MS {
        rig.clock.advance(MINUTE_MS);
        owner.release_due().await.unwrap();
    }
    assert_eq!(owner.declare("a", EVERY_MINUTE, Start::Now).await, first + 30 * MINUTE_MS);
    rig.clock.advance(20 * MINUTE_MS + 1);
    owner.release_due().await.unwrap();
    assert_eq!(owner.occurrences("a").await, [first, first + 30 * MINUTE_MS]);
}

#[tokio::test]
async fn a_schedule_that_is_declared_while_a_step_is_doubted_is_early_by_neither_clock() {
    for by_ms in [60 * MINUTE_MS, -60 * MINUTE_MS] {
        let rig = Rig::simulated();
        let mut owner = Owner::start(&rig).await;
        rig.clock.set_wall(START_MS + by_ms);
        assert_eq!(owner.declare("a", EVERY_MINUTE, Start::Now).await, START_MS + by_ms.max(0) + MINUTE_MS);
    }
}

#[tokio::test]
async fn only_another_rule_or_another_start_moves_a_schedule() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let hourly = Recurrence::Every { ms: 60 * MINUTE_MS };
    for (recurrence, start, due_ms) in [
        (EVERY_MINUTE, Start::After(9000), 9000),
        (EVERY_MINUTE, Start::After(9000), 9000),
        (EVERY_MINUTE, Start::Now, 9000),
        (EVERY_MINUTE, Start::After(9000), 9000),
        (EVERY_MINUTE, Start::At(START_MS + 7000), 7000),
        (hourly, Start::Now, 60 * MINUTE_MS + 5),
    ] {
        assert_eq!(owner.declare("a", recurrence, start).await, START_MS + due_ms, "{start:?}");
        rig.clock.advance(1);
    }
    let two = owner.recurring("a", EVERY_MINUTE, Start::Now, &["one", "two"]);
    assert_eq!(owner.put_all(vec![two]).await.unwrap(), [Err(Rejection::NotOneMessage)]);
}

#[tokio::test]
async fn a_step_beyond_its_field_is_accepted_only_where_it_is_stored() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("a", cron("0 0 */31 * *", "UTC"), Start::Now).await;
    owner.edit_rules(b"*/31", b"*/90").await;
    for (key, expression) in [("b", "0 0 */90 * *"), ("a", "0 0 */91 * *")] {
        let put = owner.recurring(key, cron(expression, "UTC"), Start::Now, &[key]);
        assert!(matches!(owner.put_all(vec![put]).await.unwrap()[..], [Err(Rejection::LongStep(_))]), "{key}");
    }
    assert_eq!(owner.declare("a", cron("0 0 */90 * *", "UTC"), Start::Now).await, first);
    rig.clock.advance(first - START_MS + 1);
    owner.release_due().await.unwrap();
    assert_eq!((owner.occurrences("a").await, owner.schedule.renewal_error()), (vec![first], None));
}

#[tokio::test]
async fn a_schedule_that_cannot_be_evaluated_is_reported_and_catches_up_later() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("tokyo", cron("* * * * *", "Asia/Tokyo"), Start::Now).await;
    owner.declare("other", EVERY_MINUTE, Start::At(first)).await;
    owner.edit_rules(b"Tokyo", b"Tokyx").await;
    rig.clock.advance(first - START_MS + 1);
    for _ in 0..4 {
        owner.release_due().await.unwrap();
        assert!(owner.schedule.renewal_error().unwrap().contains("Asia/Tokyx"));
        rig.clock.advance(MINUTE_MS + 1);
    }
    assert_eq!((owner.occurrences("tokyo").await.len(), owner.occurrences("other").await.len()), (1, 4));

    owner.edit_rules(b"Tokyx", b"Tokyo").await;
    owner.release_due().await.unwrap();
    assert_eq!(owner.occurrences("tokyo").await, [first, first + MINUTE_MS]);
    assert_eq!(owner.schedule.renewal_error(), None);
    assert_eq!(owner.schedule.next_due_ms(), Some(first + 5 * MINUTE_MS));
}

#[tokio::test]
async fn the_last_run_follows_a_schedule_through_declarations_and_goes_with_it() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let first = owner.declare("a", EVERY_MINUTE, Start::Now).await;
    assert_eq!(owner.last_runs().await, [None]);
    rig.clock.advance(MINUTE_MS + 7);
    owner.release_due().await.unwrap();
    for recurrence in [EVERY_MINUTE, Recurrence::Every { ms: 60 * MINUTE_MS }] {
        owner.declare("a", recurrence, Start::Now).await;
        assert_eq!(owner.last_runs().await, [Some((first, first + 7))]);
    }
    assert_eq!(owner.schedule.find(&name("a", "n")).await.unwrap(), owner.schedule.list(None, 1).await.unwrap().pop());
    assert_eq!(owner.last_run_rows().await.len(), 1);
    owner.schedule.cancel_named(&[name("a", "n")]).await.unwrap();
    assert_eq!(owner.last_run_rows().await, []);
}

#[tokio::test]
async fn outdated_rows_of_last_runs_neither_count_nor_hide_others() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let table = owner.queue.store.delay_table().unwrap();
    for key in ["a", "b", "c", "d", "e"] {
        owner.declare(key, EVERY_MINUTE, Start::Now).await;
    }
    rig.clock.advance(MINUTE_MS + 1);
    owner.release_due().await.unwrap();
    let before = owner.last_run_rows().await;
    owner.schedule.cancel_named(&["b", "c", "d"].map(|key| name(key, "n"))).await.unwrap();
    table.write(PARTITION, before.iter().cloned().map(|(key, value)| Change::put(key, value)).collect()).await.unwrap();
    assert_eq!(owner.last_runs().await, [Some((START_MS + MINUTE_MS, START_MS + MINUTE_MS + 1)); 2]);

    // The schedules are renewed, but these rows stay as they were.
    rig.clock.advance(MINUTE_MS);
    owner.release_due().await.unwrap();
    let mut changes: Vec<_> = before.iter().cloned().map(|(key, value)| Change::put(key, value)).collect();
    let added = owner.last_run_rows().await.into_iter().filter(|row| !before.contains(row));
    changes.extend(added.map(|(key, _)| Change::delete(key, 0)));
    table.write(PARTITION, changes).await.unwrap();
    assert_eq!(owner.last_runs().await, [None, None]);
}
