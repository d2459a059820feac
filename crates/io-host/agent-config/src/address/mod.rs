//! Discovers this host's addresses, which are used for go-sockaddr templates and for the default
//! advertise address.

pub mod host;
mod interface;
mod platform;
mod template;

pub use interface::{Interface, advertise_address};
pub(crate) use template::expand;
pub use template::resolve_template;

/// Returns the address to advertise if neither `advertise_addr` nor a specific `bind_addr` is set.
///
/// # Errors
/// Fails if the interfaces cannot be listed, or if [`advertise_address`] fails.
pub fn default_advertise_address() -> Result<std::net::IpAddr, String> {
    advertise_address(&host::interfaces()?)
}
