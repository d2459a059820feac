//! Resolves the keyspace named in a call's metadata, or `default` if none is named.

use api::etcd::header::Header;
use base::{KeyspaceId, Revision};
use http::HeaderMap;
use proto::metadata::KEYSPACE;

/// The keyspace of a call. The lane checks that it exists.
pub(crate) fn of(headers: &HeaderMap) -> KeyspaceId {
    let name = headers.get(KEYSPACE).map(|value| String::from_utf8_lossy(value.as_bytes()));
    name.map_or(KeyspaceId::DEFAULT, |name| KeyspaceId::named(&name))
}

/// The header of a response without its own revision. Only the revision of `default` is cached, so other keyspaces
/// report zero.
pub(crate) fn header(keyspace: KeyspaceId, header: Header) -> Header {
    if keyspace == KeyspaceId::DEFAULT { header } else { header.at(Revision::ZERO) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn a_call_names_its_keyspace_or_means_the_first() {
        assert_eq!(of(&HeaderMap::new()), KeyspaceId::DEFAULT);
        let named = |name| {
            HeaderMap::from_iter([(
                http::HeaderName::from_static(KEYSPACE),
                HeaderValue::from_static(name),
            )])
        };
        assert_eq!(of(&named("default")), KeyspaceId::DEFAULT);
        assert_eq!(of(&named("orders")), KeyspaceId::named("orders"));
        assert_ne!(of(&named("")), KeyspaceId::DEFAULT, "nobody has an empty name");
    }
}
