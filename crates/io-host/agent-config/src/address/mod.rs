//! Finds this host's addresses, for the templates of go-sockaddr and for the address that is advertised by default.

pub mod host;
mod interface;
mod template;

pub use interface::{Interface, advertise_address};
pub(crate) use template::expand;
pub use template::resolve_template;

/// The address to advertise if neither `advertise_addr` nor a specific `bind_addr` is set.
///
/// # Errors
/// As for [`advertise_address`], or the interfaces cannot be listed.
pub fn default_advertise_address() -> Result<std::net::IpAddr, String> {
    advertise_address(&host::interfaces()?)
}
