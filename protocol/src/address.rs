//! The parts of `[tls://]host:port`.

/// Returns whether the address starts with `tls://`, and the rest of it.
#[must_use]
pub fn split_tls(address: &str) -> (bool, &str) {
    address.strip_prefix("tls://").map_or((false, address), |rest| (true, rest))
}

/// The host, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    let (_, address) = split_tls(address);
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_start_matches('[').trim_end_matches(']')
}

pub(crate) fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}
