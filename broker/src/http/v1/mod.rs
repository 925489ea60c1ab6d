//! The routes under `/api/v1`. A handler converts its request, calls `api` and converts the result; its attribute and doc comment
//! become its entry in `openapi.json`, which the test in `openapi.rs` generates.

/// Declares a module's `routes`, and the `Document` that describes their handlers.
macro_rules! routes {
    ($($path:literal => $($method:ident($handler:ident)).+,)+) => {
        pub(super) fn routes() -> axum::Router<std::sync::Arc<super::extract::Backend>> {
            axum::Router::new()$(.route($path, axum::routing::MethodRouter::new()$(.$method(super::erased::Erased::new($handler)))+))+
        }

        #[cfg(test)]
        #[derive(utoipa::OpenApi)]
        #[openapi(paths($($($handler),+),+))]
        pub(super) struct Document;
    };
}

mod attempts;
mod backup;
mod cluster;
mod dead_letters;
mod definitions;
mod delayed;
mod erased;
mod extract;
mod figures;
mod invalid_body;
mod job_changes;
mod job_status;
mod jobs;
mod letter_search;
mod listing;
mod messages;
mod naming;
#[cfg(test)]
mod openapi;
mod paused_topics;
mod publish;
mod publish_many;
mod publish_raw;
mod pull;
mod queues;
mod selector;
mod subscribers;
mod tar;
mod task_history;
mod test_event;
mod trace_context;
mod unique;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, Method};
use axum::middleware::map_response_with_state;
use axum::response::Response;
use axum::routing::get;

pub(super) use self::extract::Backend;
use super::problem::Problem;
use crate::memory::Tenant;

pub(super) fn routes(backend: Backend) -> Router {
    let groups = [
        cluster::routes(),
        backup::routes(),
        queues::routes(),
        definitions::routes(),
        publish::routes(),
        publish_many::routes(),
        publish_raw::routes(),
        messages::routes(),
        delayed::routes(),
        subscribers::routes(),
        paused_topics::routes(),
        task_history::routes(),
        pull::routes(),
        dead_letters::routes(),
        attempts::routes(),
        test_event::routes(),
        jobs::routes(),
        job_status::routes(),
        job_changes::routes(),
        figures::routes(),
    ];
    let backend = Arc::new(backend);
    Router::new()
        .nest("/api/v1", groups.into_iter().fold(Router::new(), Router::merge))
        .route_layer(map_response_with_state(Arc::clone(&backend), finish))
        .route("/api/v1/openapi.json", get(([(CONTENT_TYPE, "application/json")], include_str!("openapi.json"))))
        .with_state(backend)
}

async fn finish(
    State(backend): State<Arc<Backend>>,
    method: Method,
    Extension(tenant): Extension<Tenant>,
    mut response: Response,
) -> Result<Response, Problem> {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // The result of a change is never discarded.
    if method == Method::GET { backend.bodies.reserve(tenant, response).await } else { Ok(response) }
}
