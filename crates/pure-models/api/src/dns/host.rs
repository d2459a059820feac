//! Selects the addresses of a node or instance that match a DNS question.

use consul::{Instance, Node};
use core::net::IpAddr;
use simple_dns::{Name, QTYPE, TYPE};

/// The addresses of a node or instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host<'r> {
    /// An IP address or hostname.
    pub(super) address: &'r str,
    /// The tagged addresses `lan_ipv4` and `lan_ipv6`. Each overrides `address` for its address
    /// family.
    ipv4: Option<&'r str>,
    ipv6: Option<&'r str>,
}

/// The address families to return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wanted {
    Ipv4,
    Ipv6,
    /// Both families, for the additional section.
    Both,
    /// A single address of either family, for `ANY` queries (RFC 8482).
    One,
    None,
}

impl Wanted {
    pub(super) const fn by(kind: QTYPE) -> Self {
        match kind {
            QTYPE::TYPE(TYPE::A) => Self::Ipv4,
            QTYPE::TYPE(TYPE::AAAA) => Self::Ipv6,
            QTYPE::ANY => Self::One,
            _ => Self::None,
        }
    }

    pub(super) const fn includes(self, address: IpAddr) -> bool {
        match self {
            Self::Ipv4 => address.is_ipv4(),
            Self::Ipv6 => address.is_ipv6(),
            Self::Both | Self::One => true,
            Self::None => false,
        }
    }
}

impl<'r> Host<'r> {
    pub(super) fn of_node(node: &'r Node) -> Self {
        let tagged = |tag| node.tagged_addresses.get(tag).map(|it| it.as_str());
        Self { address: &node.address, ipv4: tagged("lan_ipv4"), ipv6: tagged("lan_ipv6") }
    }

    /// Returns the addresses of an instance that is being resolved under `name`.
    pub(super) fn of_instance(instance: &Instance<'r>, name: &Name<'_>) -> Self {
        let service = instance.service;
        let host = own_address(instance, name).map_or_else(
            || Self::of_node(instance.node),
            |address| Self { address, ipv4: None, ipv6: None },
        );
        let tagged = |tag| service.tagged_addresses.get(tag).map(|it| it.address.as_str());
        Self {
            ipv4: tagged("lan_ipv4").or(host.ipv4),
            ipv6: tagged("lan_ipv6").or(host.ipv6),
            ..host
        }
    }

    /// Returns at most one address per family.
    pub(super) fn addresses(self, wanted: Wanted) -> impl Iterator<Item = IpAddr> {
        let find = move |family: Wanted, tagged: Option<&str>| {
            let is_wanted = wanted == family || matches!(wanted, Wanted::Both | Wanted::One);
            let texts = tagged.into_iter().chain([self.address]).filter(|_| is_wanted);
            texts.filter_map(|it| it.parse().ok()).find(|it| family.includes(*it))
        };
        find(Wanted::Ipv4, self.ipv4).into_iter().chain(find(Wanted::Ipv6, self.ipv6))
    }
}

/// Returns the instance's own address, or `None` if its node's address should be used instead. That
/// is the case if the instance has no address, or if its address would be an alias for `name`
/// itself.
pub(super) fn own_address<'r>(instance: &Instance<'r>, name: &Name<'_>) -> Option<&'r str> {
    let address = instance.service.address.as_str();
    let mut labels = address.strip_suffix('.').unwrap_or(address).split('.');
    let mut is_next =
        |label| labels.next().is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(label));
    let is_name = name.as_bytes().all(&mut is_next) && labels.next().is_none();
    (!address.is_empty() && !is_name).then_some(address)
}
