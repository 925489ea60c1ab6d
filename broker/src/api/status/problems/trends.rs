//! Exchanges the figures by which tasks, workers and customers' endpoints are judged over the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::coop::consume_budget;

use crate::api::context::Context;
use crate::peer::ask_all;
use crate::peer::calls::ReadTrends;
use crate::subscription::{Subscription, Trend};

/// This broker's answer.
pub async fn local(context: &Context) -> Vec<((String, String), Trend)> {
    let mut all = Vec::new();
    for subscription in with_trends(context) {
        let trend = subscription.trend();
        if trend != Trend::default() {
            all.push((names(&subscription), trend));
        }
        consume_budget().await;
    }
    all
}

/// Asks the other brokers. One that does not answer is left out until the next time.
pub async fn refresh(context: &Context) {
    if context.router.placement().cluster().is_none() || with_trends(context).is_empty() {
        return;
    }
    let (answers, _) = ask_all(&context.router, ReadTrends {}).await;
    let mut elsewhere = BTreeMap::<_, Trend>::new();
    for (names, trend) in answers.into_iter().flatten() {
        elsewhere.entry(names).or_default().include(trend);
    }
    for subscription in with_trends(context) {
        subscription.learn_trend(elsewhere.remove(&names(&subscription)).unwrap_or_default());
        consume_budget().await;
    }
}

fn with_trends(context: &Context) -> Vec<Arc<Subscription>> {
    let mut all: Vec<_> = context.registry.queues().iter().flat_map(|queue| queue.subscriptions()).collect();
    all.retain(|subscription| subscription.has_trend());
    all
}

fn names(subscription: &Subscription) -> (String, String) {
    let reporter = subscription.reporter();
    (reporter.queue.clone(), reporter.name.clone())
}
