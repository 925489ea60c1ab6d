//! A queue and its subscribers as one document.

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use hqueue_json::definition::{Applied, Definition, InvalidSetting};
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::rpc;
use hqueue_security::Action;
use serde::Deserialize;

use super::extract::{Client, Query, QueuePath, Result, boolean, call};
use super::invalid_body::{Example, parse_command};
use crate::http::problem::Problem;
use crate::refusal::Refusal;

routes! {
    "/queues/{queue}/definition" => get(get_definition).post(apply_definition),
}

impl Example for Definition {
    const EXAMPLE: &'static str = r#"{"settings": {"ttl": "7d"}, "subscribers": {"billing": {"topics": ["paid"]}}}"#;
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct GetQuery {
    /// Leave out the settings that have their default.
    #[serde(default, deserialize_with = "boolean")]
    brief: bool,
    /// Include the schedules with their messages, which needs the `consume` grant.
    #[serde(default, deserialize_with = "boolean")]
    schedules: bool,
}

/// Show the settings of a queue and its subscribers
#[cfg_attr(test, utoipa::path(
    get,
    path = "/queues/{queue}/definition",
    params(QueuePath, GetQuery),
    responses((status = 200, body = Definition))
))]
async fn get_definition(client: Client, Path(path): Path<QueuePath>, Query(query): Query<GetQuery>) -> Result<Response> {
    let queue_name = path.queue.clone().into();
    let mut json = if query.brief {
        call!(client.definitions.get_brief(rpc::GetBriefDefinitionArgs { queue_name }))?
    } else {
        call!(client.definitions.get(rpc::GetDefinitionArgs { queue_name }))?
    };
    if query.schedules {
        let context = client.caller.authorize_read("listSchedules", Action::Consume, Some(&path.queue))?;
        let schedules = client.backend.api.definitions().schedules.export(context, &path.queue).await?;
        let schedules = serde_json::to_string(&schedules).map_err(Refusal::failed)?;
        json.insert_str(1, &format!(r#""schedules":{schedules},"#));
    }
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
    body: Body,
) -> Result<Json<Applied>> {
    let mut args = rpc::ApplyDefinitionArgs { queue_name: path.queue.into(), definition: String::new(), dry_run, confirmed };
    // A definition can be far larger than other commands, so it is read only for a caller that may apply it.
    client.caller.check(&args)?;
    let body = client.backend.bodies.read(client.caller.tenant(&args.queue_name), body, MAX_REQUEST_BYTES).await?;
    args.definition = serde_json::to_string(&parse_command::<Definition>(&body.bytes)?).map_err(Refusal::failed)?;
    // Applying it can take long, and uploads would wait for the memory.
    drop(body);
    let applied = client.backend.api.definitions().apply(&client.caller, args, true).await?;
    match &applied.invalid {
        Some(InvalidSetting { subscriber: Some(name), reason, .. }) => {
            Err(Problem::invalid(format!("subscriber {name}: {reason}")))
        }
        Some(InvalidSetting { schedule: Some(index), reason, .. }) => {
            Err(Problem::invalid(format!("schedules[{index}]: {reason}")))
        }
        Some(invalid) => Err(Problem::invalid(&invalid.reason)),
        None => Ok(Json(applied)),
    }
}
