//! The flags of every command that talks to a broker.

use std::time::Duration;

use clap::{Args, ValueEnum};
use hqueue::{ConnectOptions, Error, HQueue};
use hqueue_protocol::text::trim;

use crate::credentials::CredentialFlags;
use crate::failure::Failure;
use crate::paths::has_variable;
use crate::stderr::warn;
use crate::typography::is_quote;

/// A command ends within 3 s if there is no broker.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);

/// Which broker, and how its answers are shown.
#[derive(Args, Clone, Debug)]
pub(crate) struct Connection {
    /// Connect to this broker.
    ///
    /// Several brokers, as [hqueue://]HOST:PORT[,HOST:PORT], are tried in order, and any of them serves the whole cluster.
    /// zk://HOST:PORT[,HOST:PORT][/ROOT] finds them in ZooKeeper, where the default root is /hqueue.
    #[arg(long, value_name = "URL", env = "HQUEUE_CONNECT", default_value = "hqueue://127.0.0.1:9190")]
    pub(crate) connect: String,
    /// With zk://, log in to ZooKeeper with these digest credentials.
    ///
    /// They are needed if the brokers use them. Prefer the environment variable, because other users can see a command line.
    #[arg(long, value_name = "USER:PASSWORD", env = "HQUEUE_ZOOKEEPER_AUTH", hide_env_values = true, value_parser = UserAndPasswordParser)]
    #[arg(hide_short_help = true)]
    pub(crate) zookeeper_auth: Option<UserAndPassword>,
    /// Print text for people, or JSON for programs.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    #[command(flatten)]
    pub(crate) credentials: CredentialFlags,
}

/// Not shown when the command is printed for debugging.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct UserAndPassword(pub(crate) String, pub(crate) String);

impl UserAndPassword {
    /// ZooKeeper accepts any credentials, and existing znodes may belong to odd ones, so a likely mistake only gets a warning.
    pub(crate) fn into_pair(self) -> (String, String) {
        if let Some(oddity) = self.oddity() {
            warn(format_args!("--zookeeper-auth {oddity}"));
        }
        (self.0, self.1)
    }

    fn oddity(&self) -> Option<&'static str> {
        let Self(user, password) = self;
        let is_variable = |text: &str| text.starts_with('$') && has_variable(text);
        if password.is_empty() {
            Some("has an empty password")
        } else if trim(user) != user || trim(password) != password {
            Some("has whitespace that is kept as part of the user or password")
        } else if user.starts_with(is_quote) || (password.starts_with(is_quote) && password.ends_with(is_quote)) {
            Some("has quotes that are kept as part of the user or password")
        } else {
            (is_variable(user) || is_variable(password)).then_some("seems to name a variable, which is not expanded")
        }
    }
}

impl std::fmt::Debug for UserAndPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:...", self.0)
    }
}

/// How data stands on standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables and tab-separated lines.
    Text,
    /// One JSON object, or one per line.
    Json,
}

impl Connection {
    /// A new connection.
    pub(crate) async fn make(&self) -> Result<HQueue, Failure> {
        let auth = self.zookeeper_auth.clone().map(UserAndPassword::into_pair);
        // The variable is usually set for a whole deployment, so only the flag gets a warning.
        if auth.is_some()
            && !trim(&self.connect).to_ascii_lowercase().starts_with("zk:")
            && std::env::var_os("HQUEUE_ZOOKEEPER_AUTH").is_none()
        {
            warn("--zookeeper-auth has no effect without --connect zk://");
        }
        let options = ConnectOptions { connect_timeout: CONNECT_TIMEOUT, zookeeper_auth: auth, ..ConnectOptions::default() };
        HQueue::connect_secured(&self.connect, options, self.credentials.load()?).await.map_err(|error| match error {
            Error::Invalid(reason) => Failure::Usage(reason),
            other => other.into(),
        })
    }

    pub(crate) fn is_json(&self) -> bool {
        self.format == Format::Json
    }
}

/// Unlike a parser function, this keeps clap from quoting an invalid value, which is usually the bare password.
#[derive(Clone, Debug)]
pub(crate) struct UserAndPasswordParser;

impl clap::builder::TypedValueParser for UserAndPasswordParser {
    type Value = UserAndPassword;

    fn parse_ref(&self, _: &clap::Command, _: Option<&clap::Arg>, value: &std::ffi::OsStr) -> Result<Self::Value, clap::Error> {
        let message = "invalid value for --zookeeper-auth: expected USER:PASSWORD\n";
        match value.to_str().and_then(|text| text.split_once(':')) {
            Some((user, password)) if !user.is_empty() => Ok(UserAndPassword(user.to_owned(), password.to_owned())),
            _ => Err(clap::Error::raw(clap::error::ErrorKind::ValueValidation, message)),
        }
    }
}
