//! Finds this host's addresses, for the templates of go-sockaddr and for the address that is advertised by default.

mod interface;
mod template;

pub use interface::{Interface, advertise_address, default_advertise_address};
pub(crate) use template::expand;
pub use template::resolve_template;
