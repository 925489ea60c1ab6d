//! Tells the addresses of the internet from those that can lead into the broker's own network.
//!
//! The ranges follow IANA's registries of special-purpose addresses. A range that is partly reachable is left out as a whole.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

const fn v4(octets: [u8; 4], prefix: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(octets[0], octets[1], octets[2], octets[3]), prefix)
}

const fn v6(first: u16, second: u16, prefix: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0), prefix)
}

const SPECIAL_V4: [Ipv4Net; 16] = [
    v4([0, 0, 0, 0], 8),        // this network
    v4([10, 0, 0, 0], 8),       // private
    v4([100, 64, 0, 0], 10),    // shared by carriers and clouds
    v4([127, 0, 0, 0], 8),      // loopback
    v4([168, 63, 129, 16], 32), // the host of every virtual machine in Azure
    v4([169, 254, 0, 0], 16),   // link-local
    v4([172, 16, 0, 0], 12),    // private
    v4([192, 0, 0, 0], 24),     // protocol assignments
    v4([192, 0, 2, 0], 24),     // documentation
    v4([192, 88, 99, 0], 24),   // former 6to4 relays
    v4([192, 168, 0, 0], 16),   // private
    v4([198, 18, 0, 0], 15),    // benchmarks
    v4([198, 51, 100, 0], 24),  // documentation
    v4([203, 0, 113, 0], 24),   // documentation
    v4([224, 0, 0, 0], 4),      // multicast
    v4([240, 0, 0, 0], 4),      // reserved, and broadcast
];

/// Everything outside is local, multicast or unassigned.
const GLOBAL_V6: Ipv6Net = v6(0x2000, 0, 3);
const SPECIAL_V6: [Ipv6Net; 3] = [
    v6(0x2001, 0, 23),     // protocol assignments, including Teredo tunnels
    v6(0x2001, 0xdb8, 32), // documentation
    v6(0x3fff, 0, 20),     // documentation
];
const NAT64: Ipv6Net = v6(0x64, 0xff9b, 96);
const SIX_TO_FOUR: Ipv6Net = v6(0x2002, 0, 16);

/// Whether this is a globally routable unicast address. One that carries an IPv4 address is judged by that.
pub(super) fn is_public(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => !SPECIAL_V4.iter().any(|range| range.contains(&ip)),
        IpAddr::V6(ip) => match carried_ipv4(ip) {
            Some(carried) => is_public(carried.into()),
            None => GLOBAL_V6.contains(&ip) && !SPECIAL_V6.iter().any(|range| range.contains(&ip)),
        },
    }
}

fn carried_ipv4(ip: Ipv6Addr) -> Option<Ipv4Addr> {
    match ip.octets() {
        [.., a, b, c, d] if NAT64.contains(&ip) => Some(Ipv4Addr::new(a, b, c, d)),
        [_, _, a, b, c, d, ..] if SIX_TO_FOUR.contains(&ip) => Some(Ipv4Addr::new(a, b, c, d)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An IPv4 address, and its mapped, NAT64 and 6to4 forms.
    fn forms(text: &str) -> [IpAddr; 4] {
        let ip: Ipv4Addr = text.parse().unwrap();
        let bits = u128::from(ip.to_bits());
        let [nat64, six_to_four] = [0x64_ff9b << 96 | bits, 0x2002 << 112 | bits << 80 | 1].map(Ipv6Addr::from_bits);
        [ip.into(), ip.to_ipv6_mapped().into(), nat64.into(), six_to_four.into()]
    }

    #[test]
    fn both_ends_of_each_ipv4_range_are_not_public_in_any_form() {
        let ends = "0.0.0.0 0.255.255.255 10.0.0.0 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.0 127.255.255.255 168.63.129.16 \
            169.254.0.0 169.254.255.255 172.16.0.0 172.31.255.255 192.0.0.0 192.0.0.255 192.0.2.0 192.0.2.255 192.88.99.0 192.88.99.255 \
            192.168.0.0 192.168.255.255 198.18.0.0 198.19.255.255 198.51.100.0 198.51.100.255 203.0.113.0 203.0.113.255 224.0.0.0 \
            239.255.255.255 240.0.0.0 255.255.255.255";
        ends.split(' ').flat_map(forms).for_each(|ip| assert!(!is_public(ip), "{ip}"));
    }

    #[test]
    fn their_neighbours_are_public_in_every_form() {
        let neighbours = "1.0.0.0 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 126.255.255.255 128.0.0.0 168.63.129.17 \
            169.253.255.255 169.255.0.0 172.15.255.255 172.32.0.0 191.255.255.255 192.0.1.0 192.0.3.0 192.88.98.255 192.88.100.0 \
            192.167.255.255 192.169.0.0 198.17.255.255 198.20.0.0 198.51.99.255 198.51.101.0 203.0.112.255 203.0.114.0 223.255.255.255";
        neighbours.split(' ').flat_map(forms).for_each(|ip| assert!(is_public(ip), "{ip}"));
    }

    #[test]
    fn only_global_unicast_is_public_in_ipv6() {
        let special = ":: ::1 ::1.1.1.1 ::ffff:0:1.1.1.1 64:ff9b:1::1.1.1.1 100:: 1fff:ffff:: 2001:: 2001:1ff:ffff:: 2001:db8:: \
            2001:db8:ffff:: 3fff:: 3fff:fff:ffff:: 4000:: 5f00:: fc00:: fdff:: fe80::1 fec0::1 ff02::1 ff0e::1";
        special.split(' ').for_each(|text| assert!(!is_public(text.parse().unwrap()), "{text}"));
        let global = "2000:: 2001:200:: 2001:db7:ffff:: 2001:db9:: 2003:: 2a00::1 3ffe:ffff:: 3fff:1000::";
        global.split(' ').for_each(|text| assert!(is_public(text.parse().unwrap()), "{text}"));
    }
}
