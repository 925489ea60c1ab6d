//! The routes under `/api/v1`. A handler converts its request, calls `api` and converts the result; its attribute and doc comment
//! become its entry in `openapi.json`.

mod cluster;
mod dead_letters;
mod delayed;
mod extract;
mod figures;
mod invalid_body;
mod messages;
mod publish;
mod publish_many;
mod publish_raw;
mod pull;
mod queues;
mod subscribers;
mod trace_context;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, Method};
use axum::middleware::map_response_with_state;
use axum::response::Response;
use axum::routing::get;
use bytes::Bytes;
use utoipa::OpenApi;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};
use utoipa_axum::router::OpenApiRouter;

pub(super) use self::extract::Backend;
use super::problem::{self, Problem};
use crate::memory::Tenant;

#[derive(OpenApi)]
#[openapi(
    info(title = "HQueue", description = "Publish, read and administer queues through any broker."),
    components(schemas(Problem)),
    security((), ("token" = []))
)]
struct Document;

pub(super) fn routes(backend: Backend) -> Router {
    let groups = [
        cluster::routes(),
        queues::routes(),
        publish::routes(),
        publish_many::routes(),
        publish_raw::routes(),
        messages::routes(),
        delayed::routes(),
        subscribers::routes(),
        pull::routes(),
        dead_letters::routes(),
        figures::routes(),
    ];
    let all = groups.into_iter().fold(OpenApiRouter::default(), OpenApiRouter::merge);
    let (routes, document) = OpenApiRouter::with_openapi(Document::openapi()).nest("/api/v1", all).split_for_parts();
    let backend = Arc::new(backend);
    routes
        .route_layer(map_response_with_state(Arc::clone(&backend), finish))
        .route("/api/v1/openapi.json", get(([(CONTENT_TYPE, "application/json")], openapi_json(document))))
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

/// Adds what all operations have in common.
fn openapi_json(mut document: utoipa::openapi::OpenApi) -> Bytes {
    let content = Content::new(Some(Ref::from_schema_name("Problem")));
    let error = ResponseBuilder::new().description("An error").content(problem::MEDIA_TYPE, content).build();
    for path in document.paths.paths.values_mut() {
        for operation in [&mut path.get, &mut path.post, &mut path.put, &mut path.patch, &mut path.delete].into_iter().flatten() {
            operation.responses.responses.insert("default".to_owned(), error.clone().into());
        }
    }
    document
        .components
        .get_or_insert_default()
        .add_security_scheme("token", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
    document.to_json().unwrap_or_default().into()
}
