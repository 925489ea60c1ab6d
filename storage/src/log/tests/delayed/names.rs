//! At most one put per key and name is pending.

use std::collections::BTreeMap;

use super::*;
use crate::delayed::{Cancellation, PutName, Rejection, STATE_KEY, Scheduled, Totals};
use crate::disk::PowerCut;
use crate::store::MessageStore;

pub(super) fn name(key: &str, name: &str) -> PutName {
    PutName::new(name.to_owned(), key.into()).unwrap()
}

fn named(name: &PutName, due_ms: i64, value: &str) -> NewPut {
    NewPut::new(START_MS + due_ms, batch("t", &[value]), None).named(name.clone())
}

impl Owner {
    pub(super) async fn put_all(&mut self, puts: Vec<NewPut>) -> Result<Vec<Result<Scheduled, Rejection>>, StoreError> {
        let now_ms = self.queue.store.now().earliest_ms;
        self.ready().await?.put(puts, now_ms, |_| true).await
    }

    async fn state_version(&self) -> u8 {
        let table = self.queue.store.delay_table().unwrap();
        table.get_many(PARTITION, vec![STATE_KEY.into()]).await.unwrap()[0].as_ref().unwrap()[0]
    }
}

#[tokio::test]
async fn puts_of_one_name_in_one_group_apply_in_order() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let [name, other] = [name("ab", "c"), name("a", "bc")];
    let puts = vec![
        named(&name, 30, "absent").need_pending(true),
        named(&name, 30, "first"),
        named(&name, 10, "kept out").keep_pending(true),
        named(&other, 20, "other"),
        named(&name, 10, "last").need_pending(true),
    ];
    let mut results = owner.put_all(puts).await.unwrap();
    assert_eq!(results.remove(0), Err(Rejection::NotPending));
    let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    assert_eq!(
        results.iter().map(|put| (put.duplicate, put.replaced)).collect::<Vec<_>>(),
        [(false, 0), (true, 0), (false, 0), (false, 1)]
    );
    assert_eq!(results[1].handle, results[0].handle);
    assert_eq!(owner.schedule.cancel(&[results[0].handle]).await.unwrap(), [Cancellation::NotPending]);
    rig.clock.advance(100);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await, ["last", "other"]);
    assert_eq!(owner.schedule.find(&name).await.unwrap(), None);
    assert_eq!(owner.schedule.totals(), Totals::default());
}

#[tokio::test]
async fn a_replacement_needs_room_only_for_its_growth_and_a_rejected_one_changes_nothing() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let name = name("", "n");
    owner.put_all(vec![named(&name, 10, "one")]).await.unwrap();
    let puts = vec![named(&name, 10, "two"), named(&name, 10, "three")];
    let results = owner.schedule.put(puts, START_MS, |_| false).await.unwrap();
    assert!(matches!(results[..], [Ok(Scheduled { replaced: 1, .. }), Err(Rejection::Full(_))]), "{results:?}");
    rig.clock.advance(100);
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await, ["two"]);
}

#[tokio::test]
async fn the_state_has_version_2_while_a_name_is_pending() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    owner.put(10, &["plain"]).await.unwrap();
    assert_eq!(owner.state_version().await, 1);
    let handle = owner.put_all(vec![named(&name("", "n"), 10, "v")]).await.unwrap()[0].unwrap().handle;
    assert_eq!(owner.state_version().await, 2);
    assert_eq!(owner.schedule.cancel(&[handle]).await.unwrap(), [Cancellation::Cancelled(1)]);
    assert_eq!(owner.schedule.find(&name("", "n")).await.unwrap(), None);
    assert_eq!(owner.state_version().await, 1);
}

#[tokio::test]
async fn names_match_a_model_through_runs_merges_and_power_cuts() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    let mut model = BTreeMap::new();
    let name_of = |number: &u16| name(&number.to_string(), "n");
    for round in 0..60 {
        let numbers: Vec<_> = (0..80).map(|_| rng.u16(..1500)).collect();
        if round % 3 == 2 {
            let names: Vec<_> = numbers.iter().map(name_of).collect();
            let cancelled = owner.ready().await.unwrap().cancel_named(&names).await.unwrap();
            for (number, put) in numbers.iter().zip(cancelled) {
                assert_eq!(put.map(|put| put.handle), model.remove(number), "round {round}");
            }
        } else {
            let puts = numbers.iter().map(|number| named(&name_of(number), rng.i64(1000..9000), "v")).collect();
            for (number, result) in numbers.iter().zip(owner.put_all(puts).await.unwrap()) {
                let result = result.unwrap();
                assert_eq!(result.replaced > 0, model.insert(*number, result.handle).is_some(), "round {round}");
            }
        }
        if round % 20 == 19 {
            rig.cut_power(PowerCut::Random(rng.u64(..)));
            drop(owner);
            owner = Owner::start(&rig).await;
        }
    }
    let mut expected: Vec<_> = model.into_values().collect();
    expected.sort_unstable();
    let listed = owner.ready().await.unwrap().list(None, 10_000).await.unwrap();
    assert_eq!(listed.iter().map(|put| put.handle).collect::<Vec<_>>(), expected);
    assert_eq!(owner.schedule.totals().named, expected.len() as u64);
    owner.store.close().await;
}
