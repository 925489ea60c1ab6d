//! What handlers take from a request: the authenticated client, and parsed paths, queries and bodies.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::CONTENT_ENCODING;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::invalid_body::{Example, parse_command};
use crate::api::{Api, Caller};
use crate::http::body::{BodyBudget, Reserved};
use crate::http::guard::bearer_token;
use crate::http::problem::Problem;
use crate::http::server::Peer;
use crate::memory::Tenant;
use crate::refusal::Refusal;

/// The size limit of any body that does not carry messages.
pub(super) const MAX_COMMAND_BYTES: usize = 256 << 10;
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
        if parts.method != Method::GET {
            check_encoding(&parts.headers)?;
        }
        Ok(Self { backend: Arc::clone(backend), caller })
    }
}

/// Some clients name their character set in `Content-Encoding`, which is harmless.
fn check_encoding(headers: &HeaderMap) -> Result<()> {
    let is_plain =
        |value: &[u8]| ["", "identity", "none", "utf-8", "utf8"].iter().any(|name| value.eq_ignore_ascii_case(name.as_bytes()));
    if headers.get_all(CONTENT_ENCODING).iter().all(|value| is_plain(value.as_bytes())) {
        return Ok(());
    }
    let detail = "Content-Encoding is not supported: send the body uncompressed";
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", detail))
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

async fn read_command(request: Request, backend: &Backend) -> Result<Reserved> {
    let tenant = request.extensions().get::<Tenant>().copied().ok_or_else(|| Refusal::failed("the request was not admitted"))?;
    backend.bodies.read(tenant, request.into_body(), MAX_COMMAND_BYTES).await
}

/// A JSON body. The content type is not checked, so that `curl -d` works.
#[derive(Debug)]
pub(super) struct JsonBody<T>(pub T);

impl<T: DeserializeOwned + Example> FromRequest<Arc<Backend>> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, backend: &Arc<Backend>) -> Result<Self> {
        parse_command(&read_command(request, backend).await?.bytes).map(Self)
    }
}

pub(super) fn parse<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T> {
    text.parse().map_err(|error| invalid_field(field, error))
}

/// A switch in a query, where clients write `true`, `True` or `1`.
pub(super) fn boolean<'de, D: serde::Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    hqueue_protocol::values::boolean(&String::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// An optional parameter whose empty value must not count as absent.
pub(super) fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    String::deserialize(from).map(Some)
}

pub(super) fn invalid_field(field: &str, reason: impl Display) -> Problem {
    Problem::invalid(format_args!("`{field}`: {reason}"))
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

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Path))]
pub(super) struct QueuePath {
    pub queue: String,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Path))]
pub(super) struct SubscriberPath {
    pub queue: String,
    pub subscriber: String,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct DryRun {
    /// Report the consequences, and change nothing.
    #[serde(default, deserialize_with = "boolean")]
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
        let body = read_command(request, backend).await?;
        if matches!(body.bytes.trim_ascii(), b"" | b"{}") { Ok(Self) } else { Err(Problem::invalid("this route takes no body")) }
    }
}
