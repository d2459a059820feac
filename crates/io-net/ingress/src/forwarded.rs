//! The metadata keys by which a proxy tells a server whose call it forwards.

/// Marks a forwarded call; the value is a random id of the proxy. The certificate of the connection then names no user.
pub const VIA: &str = "trimaran-via";

/// The common name in the certificate of the proxy's client, in base 64. A server believes it only from a proxy whose
/// own common name is in `--trusted-proxy`.
pub const CALLER_NAME: &str = "trimaran-caller-name";

/// The IP address of the proxy's client. A server believes it only from a proxy in `--trusted-proxy`.
pub const CALLER_ADDRESS: &str = "trimaran-caller-address";
