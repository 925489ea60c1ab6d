//! Where a client connects to: `[hqueue://]host:port[,host:port]` or `zk://host:port[,host:port][/root]`.

use hqueue_coordination::zookeeper::ZooKeeperOptions;
pub use hqueue_metadata::is_address;
use hqueue_protocol::text::{bracket_hint, trim};

use crate::error::Error;

const FORMS: &str = "expected host:port, hqueue://host:port[,host:port] or zk://host:port[,host:port][/root]";

/// What a URL names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// These brokers, each `host:port`.
    Brokers(Vec<String>),
    /// The brokers that meet there.
    ZooKeeper(ZooKeeperOptions),
}

/// Takes a URL apart.
pub(crate) fn parse(url: &str) -> Result<Way, Error> {
    let wrong = |why: &str| Error::Invalid(format!("invalid broker URL {url:?}: {why}"));
    let Some((scheme, rest)) = trim(url).split_once("://") else {
        return addresses(url).map(Way::Brokers).map_err(|_| wrong(&format!("{FORMS}{}", bracket_hint(url))));
    };
    match scheme.to_ascii_lowercase().as_str() {
        "hqueue" => addresses(rest.trim_end_matches('/')).map(Way::Brokers).map_err(|why| wrong(&why)),
        "zk" => ZooKeeperOptions::parse(rest).map(Way::ZooKeeper).map_err(|error| wrong(&error.to_string())),
        "tls" => Err(wrong("TLS is not configured in the URL; use host:port with --tls-ca, --tls or the SDK's Credentials")),
        _ => Err(wrong(&format!("unknown scheme {scheme:?}; {FORMS}"))),
    }
}

fn addresses(hosts: &str) -> Result<Vec<String>, String> {
    hosts
        .split(',')
        .map(trim)
        .map(|address| {
            if is_address(address) {
                Ok(address.to_owned())
            } else {
                Err(format!("{address:?} is not host:port with a port from 1 to 65535{}", bracket_hint(address)))
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_or_more_addresses() {
        assert_eq!(parse("hqueue://127.0.0.1:9190"), Ok(Way::Brokers(vec!["127.0.0.1:9190".to_owned()])));
        let two = vec!["broker-1.example:1".to_owned(), "[::1]:65535".to_owned()];
        assert_eq!(parse("hqueue://broker-1.example:1,[::1]:65535"), Ok(Way::Brokers(two)));
        for url in ["a:1,b:2", " a:1, b:2\r", "HQUEUE://a:1, b:2/"] {
            assert_eq!(parse(url), Ok(Way::Brokers(vec!["a:1".to_owned(), "b:2".to_owned()])), "{url:?}");
        }
    }

    #[test]
    fn hosts_and_root_of_zookeeper() {
        for (url, hosts, root) in [
            ("zk://a:2181", &["a:2181"][..], "/hqueue"),
            ("zk://a:2181,[::1]:2182/x/y", &["a:2181", "[::1]:2182"], "/x/y"),
            ("zk://a", &["a:2181"], "/hqueue"),
            ("zk://a/", &["a:2181"], "/"),
        ] {
            let Ok(Way::ZooKeeper(options)) = parse(url) else { panic!("{url}") };
            assert_eq!((options.hosts, options.root.as_str()), (hosts.iter().map(|h| (*h).to_owned()).collect(), root), "{url}");
        }
    }

    #[test]
    fn everything_else_is_refused_by_name() {
        for (url, says) in [
            ("127.0.0.1", "hqueue://host:port"),
            ("a:2181/hqueue", "zk://host:port"),
            ("http://x:1", "\"http\""),
            ("tls://x:1", "--tls-ca"),
            ("hqueue://", "\"\""),
            ("hqueue://a", "\"a\""),
            ("hqueue://a:0", "a:0"),
            ("hqueue://a:1,", "\"\""),
            ("hqueue://a:65536", "a:65536"),
            ("hqueue://a:+1", "a:+1"),
            ("hqueue://::1:80", "::1:80"),
            ("hqueue://a b:80", "a b:80"),
            ("zk://", "no ZooKeeper host"),
            ("zk://a:0/x", "\"a:0\""),
            ("zk://a:1/x/", "\"/x/\""),
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.contains(says) && error.contains(url), "{url}: {error}");
        }
    }
}
