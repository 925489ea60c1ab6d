//! The monitoring endpoints: `/healthz`, `/readyz` and `/metrics`.

mod cluster_figures;
mod dead_letter_metrics;
mod delayed_metrics;
mod figures;
mod metrics;
mod readiness;
mod sync_time;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub use metrics::MetricsSource;

/// Serves until `stop`.
pub async fn serve(listener: TcpListener, source: Arc<MetricsSource>, stop: CancellationToken) {
    let routes = Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics_text))
        .with_state(source);
    let served = axum::serve(listener, routes).with_graceful_shutdown(stop.cancelled_owned());
    if let Err(error) = served.await {
        tracing::error!("the HTTP server failed: {error}");
    }
}

async fn healthz() -> &'static str {
    "ok\n"
}

async fn readyz(State(source): State<Arc<MetricsSource>>) -> (StatusCode, String) {
    let mut problems = readiness::problems(&source.registry, &source.router);
    if !source.started.load(Ordering::Relaxed) {
        problems.push("the broker is opening its queues".to_owned());
    }
    if problems.is_empty() {
        (StatusCode::OK, "ok\n".to_owned())
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, problems.join("\n") + "\n")
    }
}

async fn metrics_text(State(source): State<Arc<MetricsSource>>) -> Response {
    match source.encode().await {
        Ok(text) => ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}
