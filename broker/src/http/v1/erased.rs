//! One type for all handlers.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use futures_util::future::BoxFuture;

use super::extract::Backend;

type Answer = BoxFuture<'static, Response>;

/// Axum wraps each handler type in several services, and for each of them the compiler proves again that the handler's future is
/// `Send`. Behind this type the services are compiled once for all routes.
#[derive(Clone)]
pub(super) struct Erased(Arc<dyn Fn(Request, Arc<Backend>) -> Answer + Send + Sync>);

impl Erased {
    pub(super) fn new<T>(handler: impl Handler<T, Arc<Backend>, Future = Answer>) -> Self {
        Self(Arc::new(move |request, backend| handler.clone().call(request, backend)))
    }
}

impl Handler<Self, Arc<Backend>> for Erased {
    type Future = Answer;

    fn call(self, request: Request, backend: Arc<Backend>) -> Answer {
        (self.0)(request, backend)
    }
}
