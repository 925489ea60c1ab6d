//! Tells the requests of clients from those that another broker has forwarded.

/// Who sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Client,
    /// Another broker. Its requests are never forwarded again.
    Broker,
}
