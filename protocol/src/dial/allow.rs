//! Decides where a broker may push. No I/O.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use ipnet::IpNet;
use wildmatch::WildMatch;

use super::public::is_public;
use crate::address::{host_of, port_of};

/// Where cloud metadata services listen: both link-local ranges, the IPv4 range through NAT64, and EC2's IPv6 equivalent.
const LINK_LOCAL: [IpNet; 4] = [
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(169, 254, 0, 0)), 16),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0)), 10),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0xa9fe, 0)), 112),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0)), 32),
];

const PUBLIC_RULE: &str = "@public";

/// A CIDR, an IP address, a host name in which `*` matches any characters, or `@public` for all globally routable addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowRule(Rule);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Rule {
    Network(IpNet),
    Host(String),
    Public,
}

impl FromStr for AllowRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case(PUBLIC_RULE) {
            return Ok(Self(Rule::Public));
        }
        let address = || text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical().into());
        if let Some(network) = text.parse::<IpNet>().ok().or_else(address) {
            return Ok(Self(Rule::Network(network)));
        }
        if text.split_once('/').is_some_and(|(_, prefix)| prefix.parse::<u8>().is_ok()) {
            return Err(format!(
                "invalid network {text:?}: expected a CIDR without leading zeros, such as 10.0.0.0/8 or 2001:db8::/32"
            ));
        }
        // `10.*` looks like a network, but would match `10.example.com`.
        let is_name = text.contains(|c: char| c.is_ascii_alphabetic());
        if text == "*" || is_name && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.*".contains(c)) {
            return Ok(Self(Rule::Host(normalize(text))));
        }
        Err(format!(
            "invalid rule {text:?}: expected a CIDR (10.0.0.0/8), an IP address, a host pattern (*.example.com) or {PUBLIC_RULE}"
        ))
    }
}

impl fmt::Display for AllowRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Rule::Network(network) => write!(f, "{network}"),
            Rule::Host(pattern) => f.write_str(pattern),
            Rule::Public => f.write_str(PUBLIC_RULE),
        }
    }
}

/// Why an address may not be dialed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("{0} is one of the broker's own ports")]
    OwnPort(SocketAddr),
    #[error("{0} is a link-local address that --push-allow does not list")]
    LinkLocal(IpAddr),
    #[error("{0} is not allowed by --push-allow")]
    Unlisted(String),
    /// It has the host and not what that resolved to, because customers may be shown the errors of their endpoints.
    #[error("the address of {0} is not public")]
    NotPublic(String),
}

/// The destinations that a [`Dialer`](super::Dialer) may connect to.
#[derive(Clone, Debug, Default)]
pub struct AllowList {
    networks: Vec<IpNet>,
    hosts: Vec<WildMatch>,
    /// It has the rule `@public`.
    allows_public: bool,
    requires_public: bool,
    own: Vec<SocketAddr>,
}

impl AllowList {
    /// Allows what matches any rule, or everything if there are no rules.
    ///
    /// A link-local address needs a rule within its range: neither a host pattern nor `0.0.0.0/0` is enough.
    #[must_use]
    pub fn new(rules: Vec<AllowRule>) -> Self {
        let mut list = Self::default();
        for AllowRule(rule) in rules {
            match rule {
                Rule::Network(network) => list.networks.push(network),
                Rule::Host(pattern) => list.hosts.push(WildMatch::new(&pattern)),
                Rule::Public => list.allows_public = true,
            }
        }
        list
    }

    /// Denies every address that is not globally routable, regardless of the rules.
    #[must_use]
    pub const fn require_public(mut self) -> Self {
        self.requires_public = true;
        self
    }

    /// Denies whatever reaches a listener bound to this address, regardless of the rules.
    #[must_use]
    pub fn deny_own(mut self, listener: SocketAddr) -> Self {
        self.own.push(listener);
        self
    }

    /// Checks one of the addresses that `host` resolved to.
    pub fn check(&self, host: &str, address: SocketAddr) -> Result<(), Denied> {
        let ip = destination(address.ip());
        let not_public = || Denied::NotPublic(host.to_owned());
        if self.requires_public && !is_public(ip) {
            return Err(not_public());
        }
        self.check_own(address, ip.is_loopback())?;
        let mut matching = self.networks.iter().filter(|network| network.contains(&ip));
        let (is_allowed, denied) = match LINK_LOCAL.iter().find(|range| range.contains(&ip)) {
            Some(range) => (matching.any(|network| range.contains(network)), Denied::LinkLocal(ip)),
            None => (matching.next().is_some() || self.allows_host(host), Denied::Unlisted(ip.to_string())),
        };
        if is_allowed || (self.allows_public && is_public(ip)) {
            return Ok(());
        }
        Err(if self.allows_public { not_public() } else { denied })
    }

    /// Checks `[tls://]host:port` as far as possible without resolving it. The dialer may still deny an address that passes.
    pub fn check_name(&self, address: &str) -> Result<(), Denied> {
        let host = host_of(address);
        match host.parse() {
            Ok(ip) => self.check(host, SocketAddr::new(ip, port_of(address).unwrap_or(0))),
            Err(_) if self.allows_host(host) || !self.networks.is_empty() || self.allows_public => Ok(()),
            Err(_) => Err(Denied::Unlisted(host.to_owned())),
        }
    }

    /// A wildcard listener is reachable at every address of this machine. A connection to one has the same IP address at both ends.
    pub(super) fn check_connected(&self, local: SocketAddr, peer: SocketAddr) -> Result<(), Denied> {
        self.check_own(peer, local.ip() == peer.ip())
    }

    fn check_own(&self, address: SocketAddr, is_this_machine: bool) -> Result<(), Denied> {
        let ip = destination(address.ip());
        let reaches = |own: IpAddr| own == ip || own.is_unspecified() && is_this_machine && (own.is_ipv6() || ip.is_ipv4());
        let is_own = self.own.iter().any(|own| own.port() == address.port() && reaches(own.ip().to_canonical()));
        if is_own { Err(Denied::OwnPort(address)) } else { Ok(()) }
    }

    fn allows_host(&self, host: &str) -> bool {
        let has_no_rules = self.networks.is_empty() && self.hosts.is_empty() && !self.allows_public;
        // The zone of an IPv6 address is free text, so an address could be made to look like a listed name.
        let name = if host.contains(':') { String::new() } else { normalize(host) };
        has_no_rules || self.hosts.iter().any(|pattern| pattern.matches(&name))
    }
}

/// Where a connection to `ip` really goes: an IPv4-mapped address is IPv4, and an unspecified address is loopback.
fn destination(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        other => other,
    }
}

fn normalize(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(rules: &[&str]) -> AllowList {
        AllowList::new(rules.iter().map(|rule| rule.parse().unwrap()).collect())
    }

    fn at(address: &str) -> SocketAddr {
        address.parse().unwrap()
    }

    #[test]
    fn a_destination_needs_a_matching_network_or_host() {
        let list = list(&["10.1.0.0/16", "2001:db8::1", "*.Example.com"]);
        for (host, address, allowed) in [
            ("worker", "10.1.2.3:80", true),
            ("worker", "[::ffff:10.1.2.3]:80", true),
            ("worker", "[2001:db8::1]:80", true),
            ("A.example.COM.", "192.0.2.1:80", true),
            ("worker", "10.2.0.1:80", false),
            ("example.com", "192.0.2.1:80", false),
            ("a.example.com.test", "192.0.2.1:80", false),
            ("::1%a.example.com", "[::1]:80", false),
        ] {
            assert_eq!(list.check(host, at(address)).is_ok(), allowed, "{host} at {address}");
        }
    }

    #[test]
    fn a_malformed_network_is_rejected_with_the_expected_form() {
        for typed in
            ["010.0.0.0/8", "192.168.001.000/24", "::ffff:010.0.0.0/104", "256.0.0.0/8", "1:2:3:4::5:6:7:8/64", "1::2::3/64"]
        {
            let error = typed.parse::<AllowRule>().unwrap_err();
            assert!(error.contains(typed) && error.contains("without leading zeros"), "{error}");
        }
        assert_eq!("2001:0db8:010::/48".parse::<AllowRule>().unwrap().to_string(), "2001:db8:10::/48");
    }

    #[test]
    fn other_spellings_of_an_address_get_the_same_answer() {
        assert!(list(&["::/0"]).check_name("[::ffff:10.0.0.1]:80").is_err());
        assert!(list(&["0.0.0.0/8"]).check_name("0.0.0.0:80").is_err());
        assert_eq!(list(&["127.0.0.1"]).check_name("tls://0.0.0.0:80"), Ok(()));
    }

    #[test]
    fn link_local_addresses_must_be_listed_explicitly() {
        for address in ["169.254.7.7:80", "[::ffff:169.254.7.7]:80", "[fe80::1]:80", "[64:ff9b::a9fe:707]:80", "[fd00:ec2::7]:80"]
        {
            for rules in [&[][..], &["*"], &["h"], &["0.0.0.0/0", "::/0"], &["169.254.8.0/24"]] {
                let checked = list(rules).check("h", at(address));
                assert!(matches!(checked, Err(Denied::LinkLocal(_))), "{address} with {rules:?}");
            }
        }
        assert_eq!(list(&["169.254.7.0/24"]).check("h", at("169.254.7.7:80")), Ok(()));
    }

    #[test]
    fn own_ports_are_denied_even_if_listed() {
        let list = list(&["*"]).deny_own(at("127.0.0.1:1")).deny_own(at("0.0.0.0:2")).deny_own(at("[::]:3"));
        for own in
            ["127.0.0.1:1", "0.0.0.0:1", "[::ffff:0.0.0.0]:1", "[::ffff:127.0.0.1]:1", "127.9.9.9:2", "[::]:3", "127.0.0.1:3"]
        {
            assert_eq!(list.check_name(own), Err(Denied::OwnPort(at(own))));
        }
        for other in ["127.0.0.2:1", "[::1]:2", "192.0.2.1:2", "127.0.0.1:4"] {
            assert_eq!(list.check_name(other), Ok(()), "{other}");
        }
        assert!(list.check_connected(at("192.0.2.1:5000"), at("192.0.2.1:2")).is_err());
        assert_eq!(list.check_connected(at("192.0.2.1:5000"), at("192.0.2.2:2")), Ok(()));
    }

    #[test]
    fn a_name_is_denied_early_only_if_no_address_could_pass() {
        assert_eq!(list(&["10.0.0.0/8"]).check_name("worker:80"), Ok(()));
        assert_eq!(list(&["*.example.com"]).check_name("worker:80"), Err(Denied::Unlisted("worker".to_owned())));
    }

    #[test]
    fn the_public_rule_adds_to_the_others_and_the_requirement_overrides_them() {
        let not_public = || Err(Denied::NotPublic("h".to_owned()));
        let with_rule = list(&["@public", "10.1.0.0/16"]);
        let checks =
            |list: &AllowList| ["11.0.0.1:1", "10.1.0.1:1", "10.2.0.1:1", "169.254.7.7:1"].map(|ip| list.check("h", at(ip)));
        assert_eq!(checks(&with_rule), [Ok(()), Ok(()), not_public(), not_public()]);
        assert_eq!(list(&["@public"]).check_name("worker:80"), Ok(()));
        for open in [with_rule, list(&[]), list(&["*", "169.254.7.7"])] {
            assert_eq!(checks(&open.require_public()), [Ok(()), not_public(), not_public(), not_public()]);
        }
        assert_eq!(checks(&list(&["10.0.0.0/8"]).require_public())[0], Err(Denied::Unlisted("11.0.0.1".to_owned())));
    }

    #[test]
    fn malformed_rules_are_rejected() {
        for rule in ["", "10.*", "10.0.0", "010.0.0.1", "10.0.0.0/33", "host:80", "https://host", "a b", "@private"] {
            assert!(rule.parse::<AllowRule>().is_err(), "{rule}");
        }
    }
}
