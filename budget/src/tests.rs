//! The rules of a budget.

use futures_util::FutureExt;

use super::budget::{Budget, Share, Shortage};
use super::shared::SharedMemory;
use super::tenant::Tenant;

#[test]
fn a_tenant_at_its_share_delays_nobody_else() {
    let budget = Budget::new(100, Share::Half);
    let mut held = budget.try_reserve(Tenant::of(0), 1000).unwrap();
    let mut waiting = Box::pin(budget.reserve(Tenant::of(0), 30));
    assert!(waiting.as_mut().now_or_never().is_none() && !budget.is_full());
    let other = budget.try_reserve(Tenant::of(1), 50).unwrap();
    assert!(held.is_contended() && !other.is_contended() && budget.try_reserve(Tenant::of(2), 1).is_none());
    held.shrink_to(20);
    assert!(waiting.now_or_never().is_some());
    drop((held, other));
    assert_eq!(budget.used(), 0);
}

#[test]
fn small_requests_do_not_pass_a_large_one_until_it_is_cancelled() {
    let budget = Budget::new(100, Share::All);
    let _held = budget.count(Tenant::BROKER, 50);
    let [mut large, mut small] = [80, 10].map(|size| Box::pin(budget.reserve(Tenant::of(size), size)));
    assert!(large.as_mut().now_or_never().is_none() && small.as_mut().now_or_never().is_none());
    drop(large);
    assert_eq!(budget.used(), 60);
    drop(small);
    assert!(budget.used() == 50 && !budget.has_waiters());
}

#[test]
fn budgets_compete_for_the_shared_memory_but_keep_their_guarantees() {
    let shared = SharedMemory::new(100, 0);
    let [first, second] = [(); 2].map(|()| Budget::borrowing(10, 90, Share::All, shared.clone()));
    assert_eq!(first.try_fit(Tenant::BROKER, 91).unwrap_err(), Shortage::AtMaximum);
    let mut held = first.try_fit(Tenant::BROKER, 90).unwrap();
    assert_eq!((second.capacity(), second.try_fit(Tenant::BROKER, 31).unwrap_err()), (30, Shortage::InUse));
    held.set(1010);
    let oversized = second.try_reserve(Tenant::BROKER, 50).unwrap();
    assert_eq!((second.used(), shared.borrowed()), (10, 1040));
    drop((held, oversized));
    assert_eq!((second.capacity(), shared.borrowed()), (90, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_and_cancelled_requests_lose_no_memory_and_no_wakeup() {
    let shared = SharedMemory::new(60, 0);
    let budgets = [Share::All, Share::Half].map(|share| Budget::borrowing(10, 50, share, shared.clone()));
    let run = |(task, budget): (usize, Budget)| async move {
        for round in 0..500 {
            let tenant = Tenant::of(task % 3);
            let size = (task + 7 * round) % 70;
            drop(budget.reserve(tenant, size).now_or_never());
            let mut held = budget.reserve(tenant, size).await;
            assert!(held.size() == size && budget.used() <= 50);
            held.shrink_to(size / 2);
            tokio::task::yield_now().await;
        }
    };
    budgets.iter().cycle().take(16).cloned().enumerate().map(run).collect::<tokio::task::JoinSet<_>>().join_all().await;
    assert_eq!((budgets.map(|budget| budget.used()), shared.borrowed()), ([0, 0], 0));
}

#[test]
fn small_requests_pass_waiting_large_ones_and_wait_only_for_each_other() {
    let budget = Budget::new(100, Share::All).with_small_lane(Budget::new(20, Share::Half), 8);
    let held = budget.count(Tenant::BROKER, 50);
    let mut large = Box::pin(budget.reserve(Tenant::of(0), 80));
    assert!(large.as_mut().now_or_never().is_none());
    assert!(budget.try_reserve(Tenant::of(1), 9).is_none());

    let first = budget.try_reserve(Tenant::of(1), 8).unwrap();
    let mut second = Box::pin(budget.reserve(Tenant::of(1), 8));
    assert!(second.as_mut().now_or_never().is_none());
    assert!(budget.reserve(Tenant::of(2), 8).now_or_never().is_some());
    assert_eq!(budget.used(), 58);
    drop(first);
    let second = second.now_or_never().unwrap();

    drop(held);
    assert!(large.now_or_never().is_some());
    drop(second);
    assert_eq!(budget.used(), 0);
}

#[test]
fn try_set_is_bound_by_the_maximum_and_not_by_other_budgets() {
    let shared = SharedMemory::new(0, 0);
    let budget = Budget::borrowing(0, 100, Share::Half, shared.clone());
    let [mut first, mut second, mut third] = [1, 2, 3].map(|tenant| budget.count(Tenant::of(tenant), 0));
    assert!(first.try_set(50) && !first.try_set(51));
    assert!(second.try_set(40) && !third.try_set(11));
    assert!(first.try_set(45));
    assert_eq!((budget.used(), shared.borrowed()), (85, 85));
}
