//! The flags of a broker's outbound proxy.

use std::path::PathBuf;

use clap::Args;
use hqueue_broker::WebhookProxy;

use crate::config;
use crate::failure::Failure;
use crate::stderr::warn;

const AUTH_VARIABLE: &str = "HQUEUE_WEBHOOK_PROXY_AUTH";

#[derive(Args, Debug)]
pub(crate) struct ProxyFlags {
    /// Send all webhooks through this HTTP proxy, given as http://HOST:PORT.
    ///
    /// It must allow CONNECT to the webhooks' IP addresses and ports. While it is down, messages wait. By default, the broker connects
    /// directly, and it never reads HTTPS_PROXY.
    #[allow(clippy::doc_markdown, reason = "this is the flag's help")]
    #[arg(long, value_name = "URL", env = "HQUEUE_WEBHOOK_PROXY", hide_env_values = true, hide_short_help = true)]
    webhook_proxy: Option<String>,
    /// Log in to --webhook-proxy with the USER:PASSWORD in this file.
    ///
    /// It is read at startup. By default, the credentials are those in HQUEUE_WEBHOOK_PROXY_AUTH, if that is set.
    #[allow(clippy::doc_markdown, reason = "this is the flag's help")]
    #[arg(long, value_name = "FILE", requires = "webhook_proxy", hide_short_help = true)]
    webhook_proxy_auth_file: Option<PathBuf>,
}

impl ProxyFlags {
    /// The URL is parsed here and not by clap, whose error would repeat a password in it.
    pub(crate) fn proxy(&self) -> Result<Option<WebhookProxy>, Failure> {
        let variable = std::env::var_os(AUTH_VARIABLE).filter(|value| !value.is_empty());
        let Some(url) = &self.webhook_proxy else {
            if variable.is_some() {
                warn(format_args!("{AUTH_VARIABLE} is ignored without --webhook-proxy"));
            }
            return Ok(None);
        };
        let proxy = WebhookProxy::new(url).map_err(|reason| Failure::Usage(format!("--webhook-proxy: {reason}")))?;
        let (source, credentials) = match (&self.webhook_proxy_auth_file, variable) {
            (Some(path), _) => (path.display().to_string(), config::read(path)?.text),
            (None, Some(value)) => (AUTH_VARIABLE.to_owned(), value.to_string_lossy().into_owned()),
            (None, None) => return Ok(Some(proxy)),
        };
        proxy.with_credentials(&credentials).map(Some).map_err(|reason| Failure::Usage(format!("{source}: {reason}")))
    }
}
