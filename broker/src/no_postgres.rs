//! What a build without the `postgres` feature has in place of the client.

use std::io;
use std::str::FromStr;

/// Has no values, so such a broker cannot be configured for PostgreSQL.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum PostgresUrl {}

impl PostgresUrl {
    pub fn of_outbox(url: &str) -> io::Result<Self> {
        url.parse()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        match *self {}
    }
}

impl FromStr for PostgresUrl {
    type Err = io::Error;

    fn from_str(_: &str) -> io::Result<Self> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this binary was built without the `postgres` feature"))
    }
}
