//! The HTTP side of webhook delivery: encodes and signs requests, and sends them over a keep-alive connection.

mod client;
mod request;
mod signature;

pub use client::{HttpClient, PostError, Response};
pub use request::{Encoder, WebhookTarget};
