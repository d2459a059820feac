//! Resolves the listeners that are dedicated to a single keyspace.

use super::{consul, zookeeper};
use crate::sources::settings::{Listening, Settings};
use crate::sources::urls;
use config::{KeyspaceId, Listen, ServerConfig, URL_BYTES_MAX, URLS_MAX, is_keyspace_name};
use std::collections::BTreeMap;

pub(super) const LISTEN: &str = "listen-keyspace-urls";
const ADVERTISE: &str = "advertise-keyspace-urls";

/// Adds the keyspace listeners to the client listeners, so that the same validation applies to
/// both.
pub(super) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    let mut advertised = by_keyspace(ADVERTISE, settings)?;
    for (name, urls) in by_keyspace(LISTEN, settings)? {
        let listening = Listening::of(LISTEN, urls)?;
        let urls = advertised.remove(&name).map_or_else(|| listening.advertised(ADVERTISE), Ok)?;
        config.advertise_keyspace_urls.extend(urls.into_iter().map(|url| (name.clone(), url)));
        let keyspace = KeyspaceId::named(&name);
        config
            .listen_client
            .extend(listening.places.iter().map(|it| Listen { keyspace, ..it.clone() }));
    }
    if let Some(name) = advertised.keys().next() {
        return Err(format!("--{ADVERTISE}: keyspace {name} has no listener in --{LISTEN}"));
    }
    let published = config.published_urls();
    if published.len() > URLS_MAX || published.iter().any(|url| url.len() > URL_BYTES_MAX) {
        return Err(format!(
            "a member can advertise at most {URLS_MAX} client and keyspace URLs, each up to \
             {URL_BYTES_MAX} bytes long\n  \
             try: serve additional keyspaces with `trimaran proxy --keyspace`"
        ));
    }
    Ok(())
}

/// Returns each client listener, paired with the name of the flag that configured it.
pub(super) fn client_listeners(
    config: &ServerConfig,
) -> impl Iterator<Item = (&'static str, &Listen)> {
    let flag = |it: &Listen| {
        if it.keyspace == KeyspaceId::DEFAULT { "listen-client-urls" } else { LISTEN }
    };
    let grpc = config.listen_client.iter().map(move |it| (flag(it), it));
    let http = config.listen_http.iter().map(|it| ("listen-client-http-urls", it));
    grpc.chain(http).chain(zookeeper::listeners(config)).chain(consul::listeners(config))
}

/// Parses `orders=http://a:1,orders=http://b:1,carts=…`.
fn by_keyspace(
    flag: &str,
    settings: &Settings<'_>,
) -> Result<BTreeMap<String, Vec<String>>, String> {
    let text = settings.of(flag);
    let mut all = BTreeMap::<String, Vec<String>>::new();
    for pair in text.iter().flat_map(|text| text.split(',')) {
        let named = pair.trim().split_once('=');
        let Some((name, url)) = named.filter(|(it, _)| is_keyspace_name(it) && *it != "default")
        else {
            return Err(format!(
                "invalid value {pair:?} for --{flag}; expected KEYSPACE=URL with a keyspace \
                 other than default, for example orders=http://127.0.0.1:2479"
            ));
        };
        all.entry(name.to_owned()).or_default().extend(urls::parse(flag, url)?);
    }
    Ok(all)
}
