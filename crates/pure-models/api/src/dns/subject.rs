//! Interprets the name in a DNS question.

use super::lookup::Lookup;
use crate::consul::Settings;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use simple_dns::Name;

/// The entity that a DNS name refers to. All strings are lowercase.
#[derive(Debug)]
pub(super) enum Subject {
    /// The domain itself.
    Apex,
    /// `[tag.]name.service[.dc].consul`, or `_name._tag[.service][.dc].consul` (RFC 2782), where
    /// `_tcp` means no tag.
    Service { name: String, tag: Option<String> },
    /// `name.node[.dc].consul`.
    Node(String),
    /// `<hexadecimal address>.addr[.dc].consul`.
    Address(IpAddr),
    /// A reverse lookup name under `in-addr.arpa` or `ip6.arpa`.
    Reverse(IpAddr),
    /// A prepared query or service mesh name.
    Unsupported,
    /// Any other name in the domain.
    Missing,
    /// A name in another domain or datacenter.
    Foreign,
}

impl Subject {
    pub(super) fn of(name: &Name<'_>, settings: &Settings) -> Self {
        let labels = name.as_bytes().map(|it| String::from_utf8_lossy(it).to_ascii_lowercase());
        let labels: Vec<_> = labels.collect();
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        let domain: Vec<_> = settings.domain.split('.').collect();
        let Some(labels) = labels.strip_suffix(domain.as_slice()) else {
            return reversed(&labels).map_or(Self::Foreign, Self::Reverse);
        };
        // `dc1.dc` is the explicit form of `dc1`.
        let labels = match labels {
            [_, .., datacenter, "dc"] if datacenter.eq_ignore_ascii_case(&settings.datacenter) => {
                labels.strip_suffix(&["dc"]).unwrap_or(labels)
            }
            _ => labels,
        };
        match labels {
            [] => Self::Apex,
            // Zero bytes are used as separators in catalog keys, so no name can contain one.
            _ if labels.iter().any(|it| it.contains('\0')) => Self::Missing,
            [name, tag, datacenter @ ..]
                if name.starts_with('_')
                    && tag.starts_with('_')
                    && is_local(datacenter, settings) =>
            {
                Self::of_kind(&[name, tag], "service").unwrap_or(Self::Missing)
            }
            [rest @ .., kind, datacenter]
                if datacenter.eq_ignore_ascii_case(&settings.datacenter) =>
            {
                Self::of_kind(rest, kind).unwrap_or(Self::Missing)
            }
            [rest @ .., last] => Self::of_kind(rest, last).unwrap_or_else(|| {
                let elsewhere =
                    rest.split_last().and_then(|(kind, rest)| Self::of_kind(rest, kind));
                elsewhere.map_or(Self::Missing, |_| Self::Foreign)
            }),
        }
    }

    /// Returns the catalog lookup needed to resolve this subject, if any.
    pub(super) fn lookup(&self) -> Option<Lookup> {
        match self {
            Self::Apex => Some(Lookup::Instances("consul".into())),
            Self::Service { name, .. } => Some(Lookup::Instances(name.clone())),
            Self::Node(name) => Some(Lookup::Node(name.clone())),
            Self::Reverse(_) => Some(Lookup::Addresses),
            Self::Address(_) | Self::Missing | Self::Unsupported | Self::Foreign => None,
        }
    }

    fn of_kind(labels: &[&str], kind: &str) -> Option<Self> {
        let (last, before) = labels.split_last()?;
        Some(match (before, kind) {
            ([name], "service") if name.starts_with('_') && last.starts_with('_') => {
                let tag = last.get(1..).filter(|it| *it != "tcp").map(String::from);
                Self::Service { name: name.get(1..)?.into(), tag }
            }
            (_, "service") => {
                let tag = (!before.is_empty()).then(|| before.join("."));
                Self::Service { name: (*last).into(), tag }
            }
            (_, "node") => Self::Node(labels.join(".")),
            ([], "addr") => from_hex(last).map_or(Self::Missing, Self::Address),
            (_, "query" | "connect" | "ingress" | "virtual") => Self::Unsupported,
            _ => return None,
        })
    }
}

/// Returns true if the labels are empty or specify the local datacenter.
fn is_local(labels: &[&str], settings: &Settings) -> bool {
    match labels {
        [] => true,
        [datacenter] => datacenter.eq_ignore_ascii_case(&settings.datacenter),
        _ => false,
    }
}

/// Returns true if a hostname may be in the domain. This is a cheap check with no false negatives.
pub(super) fn may_be_in_domain(host: &str, settings: &Settings) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host).as_bytes();
    let end = host.len().checked_sub(settings.domain.len()).and_then(|start| host.get(start..));
    end.is_some_and(|it| it.eq_ignore_ascii_case(settings.domain.as_bytes()))
}

/// Encodes an address as the first label of its `addr` name.
pub(super) fn to_hex(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn from_hex(text: &str) -> Option<IpAddr> {
    let bits = u128::from_str_radix(text, 16).ok().filter(|_| !text.starts_with('+'))?;
    match text.len() {
        8 => Some(Ipv4Addr::from_bits(bits.try_into().ok()?).into()),
        32 => Some(Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}

fn reversed(labels: &[&str]) -> Option<IpAddr> {
    match labels {
        [d, c, b, a, "in-addr", "arpa"] => {
            format!("{a}.{b}.{c}.{d}").parse::<Ipv4Addr>().ok().map(IpAddr::V4)
        }
        [digits @ .., "ip6", "arpa"] if digits.len() == 32 => {
            from_hex(&digits.iter().rev().copied().collect::<String>())
        }
        _ => None,
    }
}
