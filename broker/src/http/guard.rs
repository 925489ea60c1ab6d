//! Decides whether the API and the console are served, and keeps other web sites from using them through a browser.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::header::{AUTHORIZATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;

use super::problem::{self, Problem};
use super::server::Peer;
use crate::options::HttpApi;
use crate::refusal::Refusal;

pub(super) const TLS_REQUIRED: &str = "this broker requires TLS: use https://";

#[derive(Clone, Debug)]
pub struct Guard {
    mode: HttpApi,
    is_loopback: bool,
    is_secured: bool,
    hosts: Arc<[String]>,
}

impl Guard {
    pub fn new(mode: HttpApi, listens_on: IpAddr, is_secured: bool, hosts: &[String]) -> Self {
        Self { mode, is_loopback: listens_on.to_canonical().is_loopback(), is_secured, hosts: hosts.into() }
    }

    pub const fn serves_api(&self) -> bool {
        match self.mode {
            HttpApi::Auto => self.is_loopback || self.is_secured,
            HttpApi::On => true,
            HttpApi::Off => false,
        }
    }

    fn check(&self, is_tls: bool, headers: &HeaderMap) -> Result<(), Problem> {
        if !self.serves_api() {
            return Err(Refusal::not_found("the HTTP API and the console are disabled: see --security and --http-api").into());
        }
        if self.is_secured && !is_tls {
            return Err(Problem::forbidden(TLS_REQUIRED));
        }
        let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let host = header("host");
        if !self.is_secured {
            // A web site can point its own name at the broker's address.
            if !host.is_none_or(|host| self.is_own_host(host)) {
                return Err(Problem::forbidden(
                    "without --security, the Host header must be localhost, an IP address or a name that --http-host lists",
                ));
            }
            // The proxy may have been set up only for /metrics.
            if self.mode == HttpApi::Auto
                && ["forwarded", "x-forwarded-for", "x-real-ip", "via"].into_iter().any(|name| header(name).is_some())
            {
                return Err(Problem::forbidden("requests through a proxy need --security or --http-api on"));
            }
        }
        let is_ours =
            |origin: &str| origin.split_once("://").zip(host).is_some_and(|((_, site), host)| site.eq_ignore_ascii_case(host));
        // A page cannot forge `Sec-Fetch-Site`, which stays correct when a proxy rewrites `Host`.
        if !header("origin").is_none_or(is_ours) && header("sec-fetch-site") != Some("same-origin") {
            return Err(Problem::forbidden("cross-origin requests are not allowed"));
        }
        Ok(())
    }

    fn is_own_host(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = authority.host().trim_matches(['[', ']']).trim_end_matches('.');
        let mut names = self.hosts.iter().map(|own| own.trim_end_matches('.')).chain(["localhost"]);
        name.parse::<IpAddr>().is_ok() || names.any(|own| own.eq_ignore_ascii_case(name))
    }
}

pub(super) async fn protect(
    State(guard): State<Guard>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    guard.check(peer.is_tls, request.headers())?;
    let mut response = problem::from_rejection(next.run(request).await).await;
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}

pub(super) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(mode: HttpApi, ip: &str, is_secured: bool, headers: &[(&str, &str)]) -> bool {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        Guard::new(mode, ip.parse().unwrap(), is_secured, &["mq.example".to_owned()]).check(is_secured, &headers).is_ok()
    }

    #[test]
    fn a_public_port_needs_security_or_the_flag() {
        for (ip, is_loopback) in [("127.0.0.1", true), ("::1", true), ("0.0.0.0", false), ("::", false), ("192.0.2.1", false)] {
            assert_eq!(allows(HttpApi::Auto, ip, false, &[]), is_loopback, "{ip}");
            assert!(allows(HttpApi::Auto, ip, true, &[("host", "queue.example")]) && allows(HttpApi::On, ip, false, &[]), "{ip}");
            assert!(!allows(HttpApi::Off, ip, true, &[]), "{ip}");
        }
    }

    #[test]
    fn only_the_same_origin_on_a_local_name_is_allowed() {
        let allowed = |host: &str, origin: &str| allows(HttpApi::Auto, "127.0.0.1", false, &[("host", host), ("origin", origin)]);
        for host in ["localhost", "LOCALHOST:8", "127.0.0.1:8", "[::1]:8"] {
            assert!(allowed(host, &format!("http://{host}")), "{host}");
        }
        for host in ["other.example", "localhost.other.example", "127.0.0.1.other.example:8", ""] {
            assert!(!allowed(host, &format!("http://{host}")), "{host}");
        }
        for origin in ["null", "", "http://localhost:9", "http://localhost", "https://other.example"] {
            assert!(!allowed("localhost:8", origin), "{origin}");
        }
    }

    #[test]
    fn a_public_port_without_security_is_served_only_under_its_own_names() {
        let allowed = |host| allows(HttpApi::On, "0.0.0.0", false, &[("host", host)]);
        assert_eq!(["localhost:8", "192.0.2.1:8", "[2001:db8::1]", "MQ.example.:8"].map(allowed), [true; 4]);
        assert_eq!(["other.example", "mq.example.other.example", "a.mq.example"].map(allowed), [false; 3]);
    }

    #[test]
    fn a_proxy_needs_the_flag() {
        let proxied = [
            ("host", "127.0.0.1:8"),
            ("via", "1.1 proxy"),
            ("origin", "https://queue.example"),
            ("sec-fetch-site", "same-origin"),
        ];
        assert!(!allows(HttpApi::Auto, "127.0.0.1", false, &proxied));
        assert!(allows(HttpApi::On, "127.0.0.1", false, &proxied));
    }
}
