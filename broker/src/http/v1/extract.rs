//! What handlers take from a request: the authenticated client, and parsed paths, queries and bodies.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use utoipa::IntoParams;

use crate::api::{Api, Caller};
use crate::http::body::BodyBudget;
use crate::http::guard::bearer_token;
use crate::http::problem::Problem;
use crate::http::server::Peer;
use crate::refusal::Refusal;

/// The size limit of any body that does not carry messages.
const MAX_COMMAND_BYTES: usize = 256 << 10;
const DEFAULT_PAGE_SIZE: u16 = 100;
const MAX_PAGE_SIZE: u16 = 1000;

pub(super) type Result<T, E = Problem> = std::result::Result<T, E>;

#[derive(Debug)]
pub(in crate::http) struct Backend {
    pub api: Arc<Api>,
    pub bodies: BodyBudget,
    pub max_message_bytes: usize,
    pub stop: CancellationToken,
}

/// The first argument of every handler, so that nothing is parsed before authentication.
#[derive(Debug)]
pub(super) struct Client {
    pub backend: Arc<Backend>,
    pub caller: Caller,
}

/// Runs a method of [`Api`] with the client's grants.
macro_rules! call {
    ($client:ident.$service:ident.$method:ident($args:expr)) => {
        $client.caller.run($args, |context, args| $client.backend.api.$service().$method(context, args)).await
    };
}
pub(super) use call;

impl FromRequestParts<Arc<Backend>> for Client {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, backend: &Arc<Backend>) -> Result<Self> {
        let peer = parts.extensions.get::<Peer>().ok_or_else(|| Refusal::failed("the request has no peer address"))?;
        let caller = backend.api.access().bearer(peer.address, bearer_token(&parts.headers)).await?;
        Ok(Self { backend: Arc::clone(backend), caller })
    }
}

/// Query parameters. Unlike axum's extractor, it collects a repeated parameter into a list.
#[derive(Debug)]
pub(super) struct Query<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let query = serde_html_form::Deserializer::from_bytes(parts.uri.query().unwrap_or_default().as_bytes());
        serde_path_to_error::deserialize(query)
            .map(Self)
            .map_err(|error| Problem::invalid(format_args!("invalid query: {error}")))
    }
}

/// A JSON body. The content type is not checked, so that `curl -d` works.
#[derive(Debug)]
pub(super) struct JsonBody<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Arc<Backend>> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, backend: &Arc<Backend>) -> Result<Self> {
        let body = backend.bodies.read(request.into_body(), MAX_COMMAND_BYTES).await?;
        serde_json::from_str(json_text(&body.bytes)?).map(Self).map_err(invalid_body)
    }
}

pub(super) fn json_text(body: &[u8]) -> Result<&str> {
    // One pass over the body is faster than validating each string.
    let text = std::str::from_utf8(body).map_err(|error| Problem::invalid(format_args!("the body is not UTF-8: {error}")))?;
    let text = text.trim_start_matches('\u{feff}');
    // Serde would read an array as the fields in order.
    if !text.trim_start().starts_with('{') {
        return Err(Problem::invalid("the body must be a JSON object"));
    }
    Ok(text)
}

pub(super) fn invalid_body(error: serde_json::Error) -> Problem {
    Problem::invalid(format_args!("invalid body: {error}"))
}

pub(super) fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T> {
    text.parse().map_err(Problem::invalid)
}

/// Restores the `+` of a time's offset, which becomes a space in a query unless it is encoded.
pub(super) fn restore_offset(position: String) -> String {
    let restored = position.rsplit_once(' ').map(|(time, offset)| format!("{time}+{offset}"));
    restored.filter(|time| time.parse::<jiff::Timestamp>().is_ok()).unwrap_or(position)
}

pub(super) fn page_size(limit: Option<u16>) -> Result<u16> {
    match limit.unwrap_or(DEFAULT_PAGE_SIZE) {
        limit @ 1..=MAX_PAGE_SIZE => Ok(limit),
        limit => Err(Problem::invalid(format_args!("limit is {limit}, but must be 1 to {MAX_PAGE_SIZE}"))),
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct QueuePath {
    pub queue: String,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct SubscriberPath {
    pub queue: String,
    pub subscriber: String,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DryRun {
    /// Report the consequences, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// Rejects any query, so that a command is not carried out with an option such as `dry_run` ignored.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NoParameters {}

pub(super) type NoQuery = Query<NoParameters>;

/// Like [`NoQuery`], for a command that takes no body. An empty object is accepted.
#[derive(Debug)]
pub(super) struct NoBody;

impl FromRequest<Arc<Backend>> for NoBody {
    type Rejection = Problem;

    async fn from_request(request: Request, backend: &Arc<Backend>) -> Result<Self> {
        let body = backend.bodies.read(request.into_body(), MAX_COMMAND_BYTES).await?;
        if matches!(body.bytes.trim_ascii(), b"" | b"{}") { Ok(Self) } else { Err(Problem::invalid("this route takes no body")) }
    }
}
