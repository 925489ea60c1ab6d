//! A worker's subscribers: the main one, and another for each task with slots of its own.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use futures_util::future::{join_all, try_join_all};
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::dispatch::Dispatcher;
use super::put::JobPut;
use super::retry::Wait;
use super::{SUBSCRIBER, schedules};
use crate::subscriber::{Process, Slots};
use crate::{DeliveryOrder, Error, HQueue, HQueueSubscriber, Listeners, Position, SubscriberHealth, Subscription};

pub(super) struct Attachments {
    main: HQueueSubscriber,
    additional: Vec<HQueueSubscriber>,
}

impl Attachments {
    pub(super) fn new(
        client: &HQueue,
        queue: &str,
        dispatcher: Dispatcher,
        schedules: &[JobPut],
        concurrency: Option<NonZeroU16>,
        options: &BTreeMap<String, String>,
    ) -> Self {
        let without_slots = dispatcher.tasks_without_slots();
        let with_slots = dispatcher.tasks_with_slots();
        let process = Process::new(Some(schedules.iter().map(schedules::to_declared).collect()));
        let listeners = Listeners::one(dispatcher);
        let create = |slots, tasks, limit: Option<NonZeroU16>| {
            let client = limit.into_iter().fold(client.clone(), HQueue::limit_listeners);
            let subscription = Subscription::new(SUBSCRIBER).from(Position::Earliest);
            let mut subscriber = HQueueSubscriber::new(&client, queue, subscription, listeners.for_tasks(tasks));
            subscriber = subscriber.attach_as(&process, slots).ordering(DeliveryOrder::Key);
            if let Some(limit) = limit {
                subscriber = subscriber.connections(limit.get());
            }
            options.iter().fold(subscriber, |subscriber, (name, value)| subscriber.option(name, value))
        };
        let main = create(Slots::Main, without_slots, concurrency);
        let additional = with_slots.into_iter().map(|(task, count)| create(Slots::OfTask, vec![task], Some(count))).collect();
        Self { main, additional }
    }

    pub(super) async fn start_main(
        &mut self,
        connection: &Connection,
        ending: &CancellationToken,
    ) -> Result<SubscriberHealth, Error> {
        start(connection, &mut self.main, ending).await?;
        Ok(self.main.health())
    }

    pub(super) async fn start_additional(&mut self, connection: &Connection, ending: &CancellationToken) -> Result<(), Error> {
        try_join_all(self.additional.iter_mut().map(|subscriber| start(connection, subscriber, ending))).await?;
        Ok(())
    }

    pub(super) async fn stop(&mut self, reason: &str) {
        let all = self.additional.iter_mut().chain([&mut self.main]);
        join_all(all.map(|subscriber| subscriber.stop(reason))).await;
    }
}

/// A stop makes the registration fail, which is no error. Dropping this future instead would abandon the jobs that have already begun.
async fn start(connection: &Connection, subscriber: &mut HQueueSubscriber, ending: &CancellationToken) -> Result<(), Error> {
    let mut wait = Wait::new(&connection.spec.name);
    loop {
        let started = async {
            connection.declare_queue().await?;
            if ending.is_cancelled() { Ok(()) } else { subscriber.start().await }
        };
        match started.await {
            Err(error) if !ending.is_cancelled() => wait.after(error).await?,
            _ => return Ok(()),
        }
    }
}
