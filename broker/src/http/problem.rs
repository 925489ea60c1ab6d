//! Errors as RFC 9457 problem details.

use std::fmt::Display;

use axum::Json;
use axum::body::to_bytes;
use axum::http::header::{ACCEPT_ENCODING, ALLOW, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use hqueue_protocol::generated::{TErrorCode, TErrorReason};
use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use serde::Serialize;

use crate::refusal::Refusal;

pub(super) const MEDIA_TYPE: &str = "application/problem+json";

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct Problem {
    r#type: &'static str,
    title: &'static str,
    status: u16,
    detail: String,
    /// The IDL's `TErrorCode` in lower case.
    code: &'static str,
    /// The IDL's `TErrorReason` in lower case, if one applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, code: &'static str, detail: &str) -> Self {
        let (title, detail) = (status.canonical_reason().unwrap_or_default(), sanitized(detail, MAX_ERROR_BYTES));
        Self { r#type: "about:blank", title, status: status.as_u16(), detail, code, reason: None }
    }

    pub(super) fn invalid(detail: impl Display) -> Self {
        Refusal::invalid(detail).into()
    }

    /// Says which part of the request has the problem.
    pub(super) fn within(self, part: impl Display) -> Self {
        Self { detail: format!("{part}: {}", self.detail), ..self }
    }

    pub(super) fn forbidden(detail: &str) -> Self {
        Refusal::new(TErrorCode::FORBIDDEN, detail).into()
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let (status, code) = match refusal.code {
            TErrorCode::INVALID => (StatusCode::BAD_REQUEST, "invalid"),
            TErrorCode::UNAUTHENTICATED => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            TErrorCode::FORBIDDEN => (StatusCode::FORBIDDEN, "forbidden"),
            TErrorCode::NOT_FOUND => (StatusCode::NOT_FOUND, "not_found"),
            TErrorCode::EXISTS => (StatusCode::CONFLICT, "exists"),
            TErrorCode::WRONG_STATE => (StatusCode::CONFLICT, "wrong_state"),
            TErrorCode::TOO_LARGE => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            TErrorCode::OFFLINE => (StatusCode::SERVICE_UNAVAILABLE, "offline"),
            TErrorCode::BUSY => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            TErrorCode::NO_SPACE => (StatusCode::INSUFFICIENT_STORAGE, "no_space"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
        };
        let reason = match refusal.reason {
            Some(TErrorReason::NOT_OWNER) => Some("not_owner"),
            Some(TErrorReason::NO_SESSION) => Some("no_session"),
            Some(TErrorReason::EARLIER_FAILED) => Some("earlier_failed"),
            Some(TErrorReason::NOT_STORED) => Some("not_stored"),
            _ => None,
        };
        Self { reason, ..Self::new(status, code, &refusal.message) }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, [(CONTENT_TYPE, MEDIA_TYPE)], Json(self)).into_response();
        response.headers_mut().extend(match status {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"hqueue\""))),
            StatusCode::SERVICE_UNAVAILABLE => Some((RETRY_AFTER, HeaderValue::from(1))),
            StatusCode::UNSUPPORTED_MEDIA_TYPE => Some((ACCEPT_ENCODING, HeaderValue::from_static("identity"))),
            _ => None,
        });
        response
    }
}

/// Converts axum's own rejections, such as a wrong method or a malformed path parameter.
pub(super) async fn from_rejection(response: Response) -> Response {
    if !response.status().is_client_error() || response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == MEDIA_TYPE) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let text = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let problem = match head.status {
        StatusCode::NOT_FOUND => Refusal::not_found("no such route: see /api/v1/openapi.json").into(),
        StatusCode::METHOD_NOT_ALLOWED => Problem::new(head.status, "invalid", "this route does not support the method"),
        status => Problem::new(status, "invalid", &String::from_utf8_lossy(&text)),
    };
    (head.headers.remove(ALLOW).map(|methods| [(ALLOW, methods)]), problem).into_response()
}
