//! A queue and its subscribers as one document.

use axum::Json;
use axum::extract::Path;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use hqueue_json::definition::{Applied, Definition, InvalidSetting};
use hqueue_protocol::rpc;
use serde::Deserialize;

use super::extract::{Client, JsonBody, NoQuery, Query, QueuePath, Result, boolean, call};
use super::invalid_body::Example;
use crate::http::problem::Problem;
use crate::refusal::Refusal;

routes! {
    "/queues/{queue}/definition" => get(get_definition).post(apply_definition),
}

impl Example for Definition {
    const EXAMPLE: &'static str = r#"{"settings": {"ttl": "7d"}, "subscribers": {"billing": {"topics": ["paid"]}}}"#;
}

/// Show all settings of a queue and its subscribers
#[cfg_attr(test, utoipa::path(get, path = "/queues/{queue}/definition", params(QueuePath), responses((status = 200, body = Definition))))]
async fn get_definition(client: Client, Path(path): Path<QueuePath>, _: NoQuery) -> Result<Response> {
    let json = call!(client.definitions.get(rpc::GetDefinitionArgs { queue_name: path.queue.into() }))?;
    Ok(([(CONTENT_TYPE, "application/json")], json).into_response())
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ApplyQuery {
    /// Report the differences, and change nothing.
    #[serde(default, deserialize_with = "boolean")]
    dry_run: bool,
    /// Accept the consequences. Without it, a change that has any gets 409.
    #[serde(default, deserialize_with = "boolean")]
    confirmed: bool,
}

/// Create or change a queue and its subscribers to match a definition
#[cfg_attr(test, utoipa::path(
    post,
    path = "/queues/{queue}/definition",
    params(QueuePath, ApplyQuery),
    request_body = Definition,
    responses((status = 200, body = Applied))
))]
async fn apply_definition(
    client: Client,
    Path(path): Path<QueuePath>,
    Query(ApplyQuery { dry_run, confirmed }): Query<ApplyQuery>,
    JsonBody(body): JsonBody<Definition>,
) -> Result<Json<Applied>> {
    let definition = serde_json::to_string(&body).map_err(Refusal::failed)?;
    let args = rpc::ApplyDefinitionArgs { queue_name: path.queue.into(), definition, dry_run, confirmed };
    let applied = client.backend.api.definitions().apply(&client.caller, args).await?;
    match &applied.invalid {
        Some(InvalidSetting { subscriber: Some(name), reason, .. }) => {
            Err(Problem::invalid(format!("subscriber {name}: {reason}")))
        }
        Some(invalid) => Err(Problem::invalid(&invalid.reason)),
        None => Ok(Json(applied)),
    }
}
