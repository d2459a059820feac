//! Tests address settings and address templates.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use agent_config::{Interface, advertise_address, resolve_template};

use crate::harness::{assert_error, from_flags};

fn host() -> Vec<Interface> {
    let addresses = [
        ("lo", IpAddr::from([127, 0, 0, 1]), 8),
        ("docker0", IpAddr::from([172, 17, 0, 1]), 16),
        ("eth0", IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1]), 8),
        ("eth0", IpAddr::from([10, 0, 2, 15]), 24),
        ("eth1", IpAddr::from([8, 8, 8, 8]), 24),
    ];
    let interfaces = addresses.map(|(name, address, prefix_len)| Interface {
        name: name.into(),
        address,
        prefix_len,
        is_up: true,
        is_default: name == "eth0",
    });
    interfaces.into()
}

#[test]
fn common_templates_are_resolved() {
    for (template, addresses) in [
        ("{{ GetPrivateIP }}", "10.0.2.15"),
        ("{{GetPrivateIPs}}", "10.0.2.15 fd00::1 172.17.0.1"),
        ("::1 {{- GetPublicIP -}}:1", "::1 8.8.8.8:1"),
        (r#"{{ GetInterfaceIP "eth0" }} {{ GetInterfaceIP `^docker` }}"#, "10.0.2.15 172.17.0.1"),
        (
            r#"{{ GetPrivateInterfaces | include "network" "172.16.0.0/12" | attr "address" }}"#,
            "172.17.0.1",
        ),
        (r#"{{ GetDefaultInterfaces|exclude "type" "IPv6"|join "address" " " }}"#, "10.0.2.15"),
        (
            r#"{{ GetAllInterfaces | include "name" "^lo$|eth.*" | include "flags" "forwardable|up"
               | sort "type,-name" | limit 2 | join "address" " " }}"#,
            "8.8.8.8 10.0.2.15",
        ),
    ] {
        assert_eq!(resolve_template(template, &host()).as_deref(), Ok(addresses));
    }
}

#[test]
fn other_templates_are_rejected() {
    for template in [
        "{{ GetPrivateIP",
        "{{}}",
        "{{ GetAllInterfaces }}",
        r#"{{ GetInterfaceIP "eth[01]" }}"#,
        r#"{{ GetPrivateIP | attr "address" }}"#,
        r#"{{ GetAllInterfaces | math "address" "+1" | attr "address" }}"#,
    ] {
        assert!(resolve_template(template, &host()).unwrap_err().contains("not supported"));
    }
    let missing = resolve_template(r#"{{ GetInterfaceIP "eth9" }}"#, &host());
    assert!(missing.unwrap_err().contains("no interface"));
}

#[test]
fn only_a_single_private_address_is_advertised_by_default() {
    let host = host();
    assert_eq!(advertise_address(&host[2..]), Ok(IpAddr::from([10, 0, 2, 15])));
    assert!(advertise_address(&host).unwrap_err().contains("172.17.0.1 on docker0"));
    assert!(advertise_address(&host[4..]).unwrap_err().contains("no private"));
}

#[test]
fn address_settings_take_addresses_and_templates() {
    let loopback = r#"{{ GetAllInterfaces | include "network" "127.0.0.1/32" | attr "address" }}"#;
    let config = from_flags(&["-bind=[::]", &format!("-client=::1 {loopback} ::1")]).unwrap();
    assert_eq!(config.bind_addr, Some(Ipv6Addr::UNSPECIFIED.into()));
    let expected = vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
    assert_eq!(config.client_addr, Some(expected));
    for (flag, error) in [
        ("-bind=::1 ::2", "-bind: `bind_addr` must resolve to a single address"),
        ("-bind=host", "-bind: `bind_addr` must be an IP address"),
        ("-advertise=0.0.0.0", "-advertise: `advertise_addr` must be an address that other nodes"),
        ("-client=unix:///a", "-client: `client_addr` does not support Unix sockets"),
    ] {
        assert_error(from_flags(&[flag]), error);
    }
}
