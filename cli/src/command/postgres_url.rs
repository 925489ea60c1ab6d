//! A flag whose value is a PostgreSQL URL.

use std::convert::Infallible;
use std::str::FromStr;

use hqueue_broker::PostgresUrl;

/// The error is reported later, because clap would quote the value with its password.
#[derive(Clone, Debug)]
pub(super) struct ParsedUrl(pub(super) Result<PostgresUrl, String>);

impl FromStr for ParsedUrl {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.parse::<PostgresUrl>().map_err(|error| error.to_string())))
    }
}

/// The URL of an application's database.
pub(super) fn of_outbox(text: &str) -> Result<ParsedUrl, Infallible> {
    Ok(ParsedUrl(PostgresUrl::of_outbox(text).map_err(|error| error.to_string())))
}
