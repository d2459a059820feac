//! The identity of a client, as far as it is known from the connection alone.

use base::KeyspaceId;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::HeaderMap;
use ingress::forwarded::{CALLER_ADDRESS, CALLER_NAME, VIA};
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use tls::{Peer, Stream};
use tracing::{debug, info};

/// A client's address and certificate, and the keyspace of its listener.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) from: IpAddr,
    pub(crate) keyspace: KeyspaceId,
    /// True if the connection arrived on an admin socket.
    pub(crate) is_admin_socket: bool,
    peer: Option<Peer>,
    /// The certificate's common name. It is private, so that only a verified certificate can
    /// identify a user.
    common_name: Option<Arc<str>>,
    trust: Trust,
}

/// The forwarded caller information that a client is trusted to supply as a proxy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Trust {
    Nothing,
    /// Only the caller's address. A proxy that is identified by its IP address is not trusted with
    /// user names.
    Address,
    AddressAndName,
}

impl Origin {
    /// Creates the origin of a client without a certificate.
    pub(crate) const fn plain(from: IpAddr, keyspace: KeyspaceId) -> Self {
        Self {
            from,
            keyspace,
            is_admin_socket: false,
            peer: None,
            common_name: None,
            trust: Trust::Nothing,
        }
    }

    /// Adds the certificate that the client of `stream` presented, if any.
    pub(crate) fn with_certificate(self, stream: &Stream) -> Self {
        let peer = stream.peer().cloned();
        let certificate = peer.as_ref().and_then(Peer::certificate);
        let common_name = certificate.and_then(|certificate| certificate.common_name);
        if let Some(name) = &common_name {
            debug!(name, "client presented a certificate");
        }
        Self { peer, common_name: common_name.map(Into::into), ..self }
    }

    /// Returns the forms in which an ACL can refer to the subject of the client's certificate.
    pub(crate) fn subjects(&self) -> Vec<String> {
        let certificate = self.peer.as_ref().and_then(Peer::certificate);
        certificate.into_iter().flat_map(|it| [Some(it.subject), it.subject_v1]).flatten().collect()
    }

    /// Trusts the client as a proxy if `proxies` contains its common name or its address.
    pub(crate) fn among(self, proxies: &[String]) -> Self {
        let trust = |proxy: &String| match proxy.parse::<IpAddr>() {
            Ok(address) if address.to_canonical() == self.from => Trust::Address,
            Err(_) if self.common_name.as_deref() == Some(proxy) => Trust::AddressAndName,
            _ => Trust::Nothing,
        };
        Self { trust: proxies.iter().map(trust).max().unwrap_or(Trust::Nothing), ..self }
    }

    /// Returns the caller's address, taken from the forwarding header if the client is a trusted
    /// proxy.
    pub(crate) fn caller_address(&self, headers: &HeaderMap) -> IpAddr {
        let named = || headers.get(CALLER_ADDRESS)?.to_str().ok()?.parse().ok();
        if self.trust == Trust::Nothing { self.from } else { named().unwrap_or(self.from) }
    }

    /// Returns the common name of the caller's certificate. For a forwarded call, the proxy's own
    /// certificate never identifies the caller.
    pub(crate) fn caller_name(&self, headers: &HeaderMap) -> Option<Cow<'_, str>> {
        let own = self.common_name.as_deref()?;
        if self.trust == Trust::AddressAndName {
            let name = BASE64_STANDARD.decode(headers.get(CALLER_NAME)?).ok()?;
            return String::from_utf8(name).ok().map(Cow::Owned);
        }
        (!headers.contains_key(VIA)).then_some(Cow::Borrowed(own))
    }

    /// Returns true if the caller is an administrator. Requests from a proxy or a browser never
    /// qualify, because their Unix user does not identify the original caller.
    pub(crate) fn is_administrator(&self, headers: &HeaderMap) -> bool {
        self.is_admin_socket
            && ![VIA, "via", "forwarded", "x-forwarded-for"]
                .iter()
                .any(|it| headers.contains_key(*it))
            && !ingress::guard::is_from_browser(headers)
    }

    /// Waits until the client's certificate is revoked.
    pub(crate) fn revoked(&self) -> impl Future<Output = ()> + Send + use<> {
        let Self { peer, common_name, .. } = self.clone();
        async move {
            super::certificates::revoked(peer.as_ref()).await;
            info!(
                name = common_name.as_deref(),
                "closing client connection: the certificate was revoked or its revocation \
                 status cannot be checked"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_headers_are_trusted_only_from_listed_proxies() {
        let own = IpAddr::from([10, 0, 0, 1]);
        let named = IpAddr::from([10, 0, 0, 2]);
        let claims = [(CALLER_NAME, "YW5u"), (CALLER_ADDRESS, "10.0.0.2"), (VIA, "7")];
        let caller = |listed: &str, claims: &[(&str, &str)]| {
            let plain = Origin::plain(own, KeyspaceId::DEFAULT);
            let origin =
                Origin { common_name: Some("edge".into()), ..plain }.among(&[listed.into()]);
            let header =
                |(key, value): &(&str, &str)| (key.parse().unwrap(), value.parse().unwrap());
            let headers: HeaderMap = claims.iter().map(header).collect();
            (origin.caller_name(&headers).map(String::from), origin.caller_address(&headers))
        };
        assert_eq!(caller("edge", &claims), (Some("ann".into()), named));
        assert_eq!(caller("edge", &[]), (None, own));
        assert_eq!(caller("10.0.0.1", &claims), (None, named));
        assert_eq!(caller("other", &claims), (None, own));
        assert_eq!(caller("other", &claims[..2]), (Some("edge".into()), own));
    }
}
