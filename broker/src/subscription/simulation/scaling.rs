//! Handlers that take time, with default options. The clock is simulated, so the rates are exact.

use tokio::sync::Semaphore;

use super::*;

async fn start(ordering: MessageOrder, partitions: i16, threads: usize, handler_ms: u64, backlog: usize) -> Simulation {
    let options = SubscriptionConfig { ordering, ..SubscriptionConfig::default() };
    let mut simulation = Simulation { partitions, keys: 1000, ..Simulation::new(1, options, true) };
    simulation.world.lock().threads = Arc::new(Semaphore::new(threads));
    simulation.world.lock().time_per_message = Some(Duration::from_millis(handler_ms));
    simulation.restart().await;
    for partition in 0..partitions {
        simulation.put(partition, &vec![Fate::Good; backlog]);
    }
    simulation
}

/// The average number of busy handlers from the first call to the last.
async fn concurrency(simulation: &Simulation) -> f64 {
    let started = Instant::now();
    let total = simulation.world.lock().fates.len();
    while simulation.world.lock().accepted.len() < total {
        assert!(started.elapsed() < PATIENCE);
        sleep(Duration::from_millis(20)).await;
    }
    let state = simulation.world.lock();
    assert_eq!((state.deliveries, &state.violations), (total, &Vec::new()));
    assert!(simulation.broker().subscription.reporter().last_error().is_none());
    (state.time_per_message.unwrap() * u32::try_from(total).unwrap()).div_duration_f64(started.elapsed())
}

#[test]
fn auto_keeps_the_handlers_busy_and_releases_idle_connections() {
    for (ordering, partitions, threads, handler_ms, backlog, possible) in [
        (MessageOrder::Partition, 32, 1000, 5, 1000, 32.0),
        (MessageOrder::Partition, 32, 1000, 50, 400, 32.0),
        (MessageOrder::Partition, 32, 16, 50, 400, 16.0),
        (MessageOrder::Partition, 8, 1, 50, 400, 1.0),
        (MessageOrder::Partition, 1, 1000, 50, 5000, 1.0),
        (MessageOrder::Key, 1, 32, 50, 20_000, 32.0),
        (MessageOrder::None, 4, 1000, 50, 3000, 16.0),
    ] {
        on_own_clock(async {
            let simulation = start(ordering, partitions, threads, handler_ms, backlog).await;
            let reached = concurrency(&simulation).await;
            println!("{ordering:?}, {partitions} partitions, {threads} threads, {handler_ms} ms: {reached:.1} of {possible}");
            assert!(reached >= 0.85 * possible);
            sleep(Duration::from_secs(10)).await;
            assert_eq!(simulation.world.lock().threads.available_permits(), threads - 1);
            sleep(Duration::from_secs(30)).await;
            assert_eq!(simulation.world.lock().threads.available_permits(), threads);
            // The one task is the broker's watch on reservations, which all subscriptions share.
            assert_eq!((simulation.broker().scope.tasks.len(), simulation.budget.used()), (1, 0));
        });
    }
}

#[test]
fn auto_makes_room_for_other_clients_of_a_fixed_pool() {
    on_own_clock(async {
        let simulation = start(MessageOrder::Partition, 32, 8, 50, 400).await;
        sleep(Duration::from_secs(8)).await;
        assert_eq!(simulation.broker().subscription.status().connections(), 7);
        let threads = Arc::clone(&simulation.world.lock().threads);
        for _ in 0..7 {
            tokio::time::timeout(Duration::from_secs(10), threads.acquire()).await.unwrap().unwrap().forget();
        }
        concurrency(&simulation).await;
    });
}

#[test]
fn a_small_budget_limits_connections_and_runs_but_delivers_everything() {
    // No budget at all, and one for four extra connections.
    for (bytes, most) in [(2048, 1), (512 << 10, 5)] {
        on_own_clock(async {
            let options = SubscriptionConfig { ordering: MessageOrder::Key, ..SubscriptionConfig::default() };
            let budget = DeliveryBudget::new(bytes);
            let mut simulation = Simulation { partitions: 8, keys: 100, budget, ..Simulation::new(1, options, true) };
            simulation.world.lock().time_per_message = Some(Duration::from_millis(50));
            simulation.restart().await;
            for partition in 0..8 {
                simulation.put(partition, &[Fate::Good; 300]);
            }
            let started = Instant::now();
            let mut connections = 0;
            while simulation.world.lock().accepted.len() < 2400 {
                assert!(started.elapsed() < Duration::from_secs(600));
                assert!(simulation.budget.used() <= bytes.max(8192), "{} of {bytes} bytes", simulation.budget.used());
                connections = connections.max(simulation.broker().subscription.status().connections());
                sleep(Duration::from_millis(100)).await;
            }
            assert_eq!((connections, &simulation.world.lock().violations), (most, &Vec::new()));
            sleep(Duration::from_secs(40)).await;
            assert_eq!(simulation.budget.used(), 0);
        });
    }
}
