//! Which addresses are on the public internet, after IANA's registries of special-purpose addresses.
//!
//! The standard library has this rule only in nightly Rust, and does not look at an IPv4 address inside an IPv6 one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

const fn v4([a, b, c, d]: [u8; 4], bits: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), bits)
}

const fn v6([a, b]: [u16; 2], bits: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0), bits)
}

/// The few anycast addresses in the blocks for protocols count as inside, because the nearest server answers them.
const INSIDE_V4: [Ipv4Net; 15] = [
    v4([0, 0, 0, 0], 8),        // this network
    v4([10, 0, 0, 0], 8),       // private
    v4([100, 64, 0, 0], 10),    // shared by a carrier
    v4([127, 0, 0, 0], 8),      // loopback
    v4([168, 63, 129, 16], 32), // Azure's platform: not in the registry, but inside each of its networks
    v4([169, 254, 0, 0], 16),   // link-local, with the metadata of clouds
    v4([172, 16, 0, 0], 12),    // private
    v4([192, 0, 0, 0], 24),     // protocols
    v4([192, 0, 2, 0], 24),     // documentation
    v4([192, 88, 99, 0], 24),   // relays of 6to4
    v4([192, 168, 0, 0], 16),   // private
    v4([198, 18, 0, 0], 15),    // benchmarks
    v4([198, 51, 100, 0], 24),  // documentation
    v4([203, 0, 113, 0], 24),   // documentation
    v4([224, 0, 0, 0], 3),      // multicast, reserved and broadcast
];

/// All other IPv6 addresses are local, multicast or reserved.
const GLOBAL_UNICAST: Ipv6Net = v6([0x2000, 0], 3);

const INSIDE_V6: [Ipv6Net; 4] = [
    v6([0x2001, 0], 23),     // protocols, with Teredo
    v6([0x2001, 0xdb8], 32), // documentation
    v6([0x2002, 0], 16),     // 6to4, which can lead to any IPv4 address
    v6([0x3fff, 0], 20),     // documentation
];

/// A network without IPv4 reaches all IPv4 hosts through this prefix.
const NAT64: Ipv6Net = v6([0x64, 0xff9b], 96);

pub(super) fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => !INSIDE_V4.iter().any(|block| block.contains(&address)),
        IpAddr::V6(address) if NAT64.contains(&address) => {
            let [.., a, b, c, d] = address.octets();
            is_public([a, b, c, d].into())
        }
        IpAddr::V6(address) => GLOBAL_UNICAST.contains(&address) && !INSIDE_V6.iter().any(|block| block.contains(&address)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn public_addresses_begin_right_beside_each_special_block() {
        let inside = "0.0.0.0 0.255.255.255 10.0.0.0 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.1 127.255.255.255 168.63.129.16 \
            169.254.0.0 169.254.255.255 172.16.0.0 172.31.255.255 192.0.0.0 192.0.0.255 192.0.2.1 192.88.99.1 192.168.0.0 192.168.255.255 \
            198.18.0.0 198.19.255.255 198.51.100.1 203.0.113.1 224.0.0.0 240.0.0.0 255.255.255.255";
        let public = "1.0.0.0 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 126.255.255.255 128.0.0.0 168.63.129.17 169.253.255.255 \
            169.255.0.0 172.15.255.255 172.32.0.0 192.0.1.0 192.0.3.0 192.167.255.255 192.169.0.0 198.17.255.255 198.20.0.0 223.255.255.255";
        for (addresses, expected) in [(inside, false), (public, true)] {
            for address in addresses.split(' ').flat_map(|v4| ["", "::ffff:", "64:ff9b::"].map(|prefix| format!("{prefix}{v4}")))
            {
                assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
            }
        }
    }

    #[test]
    fn public_ipv6_addresses_are_global_unicast_without_tunnels() {
        let inside = ":: ::1 ::10.0.0.7 ::ffff:0:10.0.0.7 64:ff9b:1::1.1.1.1 100::1 1fff::1 2001::a00:7 2001:1ff::1 2001:db8::1 \
            2002:a00:7:: 3fff:fff::1 4000::1 5f00::1 fc00::1 fdff::1 fe80::1 fec0::1 ff0e::1";
        for (addresses, expected) in [(inside, false), ("2001:200::1 2001:db9::1 2003::1 2606:4700::1111 3fff:1000::1", true)] {
            for address in addresses.split(' ') {
                assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}
