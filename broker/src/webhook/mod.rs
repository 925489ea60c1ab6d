//! The HTTP side of webhook delivery: encodes and signs requests, and sends them over a keep-alive connection.

mod client;
mod excerpt;
mod headers;
mod id;
mod request;
mod signature;

pub use client::{HttpClient, Post, PostError, Response};
pub use excerpt::{excerpt, join_excerpt, split_excerpt, without_excerpt};
pub use headers::{FixedHeaders, HEADERS_OPTION, Secrets};
pub use id::WebhookId;
pub use request::{Encoder, WebhookTarget};
