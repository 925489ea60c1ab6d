//! Adds and removes a subscription's endpoints, and tracks the calls that removed ones still have in flight.

use std::sync::Arc;

use hqueue_metadata::{Ordering, SubscriptionConfig};
use parking_lot::Mutex;

use super::adoption::adopt;
use super::context::Settings;
use super::dispatcher::Dispatcher;
use super::server::Endpoint;
use super::source::Source;
use crate::subscription::flow::Window;
use crate::subscription::transport::{EndpointSpec, Link, NamedJob, Takes};

#[derive(Debug)]
pub struct EndpointSet {
    dispatcher: Arc<Dispatcher>,
    /// Removed endpoints that still had a call in flight.
    draining: Mutex<Vec<Arc<Endpoint>>>,
}

impl EndpointSet {
    pub fn new(dispatcher: Arc<Dispatcher>) -> Self {
        Self { dispatcher, draining: Mutex::default() }
    }

    /// Returns how many endpoints were removed, or `None` if nothing changed.
    pub fn set(&self, specs: Vec<(EndpointSpec, Takes)>) -> Option<usize> {
        let context = &self.dispatcher.context;
        let create = |spec| context.endpoint(spec);
        let mut draining = self.draining.lock();
        let removed = context.group.update(specs, context.gate.ownership.partitions(), create)?;
        let count = removed.len();
        for endpoint in &removed {
            endpoint.close();
        }
        draining.extend(removed);
        draining.retain(|endpoint| endpoint.is_busy());
        drop(draining);
        self.reroute();
        Some(count)
    }

    /// Takes over a job that a worker has named. It gets an endpoint of its own, since the worker may not be registered yet, or any more.
    pub async fn adopt(&self, spec: EndpointSpec, link: &Arc<Link>, source: Arc<dyn Source>, job: NamedJob) {
        let endpoint = self.dispatcher.context.endpoint(spec);
        adopt(&self.dispatcher, &endpoint, link, source, job).await;
        let mut draining = self.draining.lock();
        // A worker can name thousands of jobs, so the list is not searched for each.
        if draining.len() == draining.capacity() {
            draining.retain(|endpoint| endpoint.is_busy());
        }
        if endpoint.is_busy() {
            draining.push(endpoint);
        }
    }

    /// Applies new options to the calls that start from now on.
    pub fn reconfigure(&self, options: SubscriptionConfig) {
        let context = &self.dispatcher.context;
        context.group.reconfigure(&options);
        context.window.resize_like(&Window::new(options.window_messages, options.window_bytes as usize));
        for endpoint in context.group.endpoints() {
            let connector =
                context.transports.connector(&endpoint.spec, &options, &context.reporter.queue, &context.reporter.name);
            endpoint.reconfigure(connector, &options);
        }
        let former = std::mem::replace(&mut *context.settings.write(), Settings::new(options, context.inquiry.clone()));
        former.replaced.cancel();
        self.reroute();
    }

    /// Reacts to a change in how many pushes a worker takes, which is none while it is silent.
    pub fn review(&self, endpoint: &Arc<Endpoint>) {
        let context = &self.dispatcher.context;
        if endpoint.scheduler().flow.is_silent() {
            let error = format!("{} is silent, and keeps its jobs until --worker-timeout", endpoint.address);
            endpoint.note_error(&error);
            context.reporter.note_error(&error);
        }
        context.group.review(endpoint);
        self.dispatcher.dispatch(endpoint);
    }

    fn reroute(&self) {
        let context = &self.dispatcher.context;
        context.group.share(context.options().ordering != Ordering::Partition);
        context.group.reroute();
        for endpoint in &context.group.endpoints() {
            self.dispatcher.dispatch(endpoint);
        }
    }

    /// The removed endpoints that have a call in flight.
    pub fn draining(&self) -> Vec<Arc<Endpoint>> {
        self.draining.lock().iter().filter(|endpoint| endpoint.is_busy()).cloned().collect()
    }

    /// Waits until there are none.
    pub async fn drained(&self) {
        for endpoint in self.draining() {
            endpoint.idle().await;
        }
    }
}
