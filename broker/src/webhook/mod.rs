//! The HTTP side of webhook delivery: encodes and signs requests, and sends them over a keep-alive connection.

mod client;
mod excerpt;
mod headers;
mod id;
mod idle_tunnels;
mod proxy;
mod request;
mod signature;

pub use client::{HttpClient, Post, PostError, Response};
pub use excerpt::{body_start, excerpt, join_excerpt, split_excerpt, without_excerpt};
pub use headers::{FixedHeaders, HEADERS_OPTION, Secrets};
pub use id::WebhookId;
pub use proxy::ProxyClient;
pub use request::{Encoder, WebhookTarget};
