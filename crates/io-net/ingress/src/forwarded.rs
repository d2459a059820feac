//! The metadata keys with which a proxy identifies the original caller of a forwarded call.

/// Marks a forwarded call. The value is the proxy's random ID. With this key, the connection's
/// certificate does not identify a user.
pub const VIA: &str = "trimaran-via";

/// The Base64-encoded common name of the original caller's certificate. A server only trusts it
/// from a proxy whose own common name is listed in `--trusted-proxy`.
pub const CALLER_NAME: &str = "trimaran-caller-name";

/// The original caller's IP address. A server only trusts it from a proxy that is listed in
/// `--trusted-proxy`.
pub const CALLER_ADDRESS: &str = "trimaran-caller-address";
