//! The HTTP port: monitoring, the API and the console.

mod body;
mod console;
mod guard;
mod metrics;
mod monitoring;
mod problem;
mod readiness;
mod server;
mod v1;

use std::sync::Arc;

use axum::extract::State;
use axum::middleware::{from_fn_with_state, map_response_with_state};
use axum::response::Response;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::body::BodyBudget;
pub use self::guard::Guard;
pub use self::metrics::MetricsSource;
use crate::api::Api;

/// Serves until `stop`, then finishes the requests in flight.
pub async fn serve(
    listener: TcpListener,
    guard: Guard,
    api: Arc<Api>,
    metrics: Arc<MetricsSource>,
    max_message_bytes: usize,
    stop: CancellationToken,
) {
    let (bodies, tls) = (BodyBudget::new(metrics.memory.plan.http_bodies()), api.access().http_tls());
    let backend = v1::Backend { api: Arc::clone(&api), bodies, max_message_bytes, stop: stop.clone() };
    let guarded = v1::routes(backend)
        .merge(console::routes())
        .layer(from_fn_with_state(guard, guard::protect))
        .layer(map_response_with_state(Arc::clone(&metrics), count));
    server::serve(listener, monitoring::routes(metrics, api).fallback_service(guarded), tls, stop).await;
}

async fn count(State(metrics): State<Arc<MetricsSource>>, response: Response) -> Response {
    metrics.http_responses.record(response.status());
    response
}
