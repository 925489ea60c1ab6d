//! `/healthz`, `/readyz` and `/metrics`. The health checks need neither TLS nor a token, so that any probe can use them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{Extension, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;

use super::guard::{TLS_REQUIRED, bearer_token};
use super::metrics::{self, MetricsSource};
use super::problem::Problem;
use super::readiness;
use super::server::Peer;
use crate::api::Api;
use crate::refusal::Refusal;

type Sources = State<(Arc<MetricsSource>, Arc<Api>)>;

pub(super) fn routes(source: Arc<MetricsSource>, api: Arc<Api>) -> Router {
    Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(readyz))
        .route("/metrics", get(scrape))
        .with_state((source, api))
}

pub(super) fn starting_routes() -> Router {
    const WAITING: &str = "the broker is starting and waits for its stores; its log has the details";
    Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get((StatusCode::SERVICE_UNAVAILABLE, format!("{WAITING}\n"))))
        .fallback(|| async { Problem::from(Refusal::no_session(WAITING)) })
}

async fn readyz(State((source, api)): Sources, Extension(peer): Extension<Peer>, headers: HeaderMap) -> (StatusCode, String) {
    let mut problems = readiness::problems(&source.broker.registry, &source.broker.router, &*source.broker.store);
    if !source.started.load(Ordering::Relaxed) {
        problems.push("the broker is opening its queues".to_owned());
    }
    if problems.is_empty() {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    // The reasons name queues. A probe without a token is not logged as a denial.
    let may_see =
        api.access().accepts_plaintext() || (bearer_token(&headers).is_some() && authorize(&api, peer, &headers).await.is_ok());
    (StatusCode::SERVICE_UNAVAILABLE, if may_see { problems.join("\n") + "\n" } else { "not ready\n".to_owned() })
}

async fn scrape(
    State((source, api)): Sources,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Problem> {
    authorize(&api, peer, &headers).await?;
    Ok(([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], source.encode().await.map_err(Refusal::failed)?))
}

async fn authorize(api: &Api, peer: Peer, headers: &HeaderMap) -> Result<(), Problem> {
    if !peer.is_tls && !api.access().accepts_plaintext() {
        return Err(Problem::forbidden(TLS_REQUIRED));
    }
    Ok(api.access().authorize_metrics(peer.address, bearer_token(headers).filter(|_| peer.is_tls)).await?)
}
