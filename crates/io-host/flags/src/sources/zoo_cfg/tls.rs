//! Translates the `ssl.*` keys. A store in PEM is used as it is; for a Java key store, the error has the commands that
//! convert it.

use super::properties::{Keys, take_with_prefix};
use super::{GivenFlags, ZooCfg};

/// The keys and flags of one kind of connection.
struct Side {
    prefix: &'static str,
    certificate: &'static str,
    key: &'static str,
    authorities: &'static str,
    /// Begins the names of the converted files.
    stem: &'static str,
}

const CLIENTS: Side = Side {
    prefix: "ssl.",
    certificate: "cert-file",
    key: "key-file",
    authorities: "trusted-ca-file",
    stem: "server",
};
const PEERS: Side = Side {
    prefix: "ssl.quorum.",
    certificate: "peer-cert-file",
    key: "peer-key-file",
    authorities: "peer-trusted-ca-file",
    stem: "peer",
};

/// A key store or a trust store.
struct Store {
    path: String,
    is_pem: bool,
}

impl Store {
    fn take(keys: &mut Keys, name: &str) -> Option<Self> {
        let mut own = take_with_prefix(keys, &format!("{name}."));
        let path = own.remove("location")?;
        let kind = own.remove("type").or_else(|| path.rsplit('.').next().map(str::to_owned));
        Some(Self { is_pem: kind.is_some_and(|it| it.eq_ignore_ascii_case("pem")), path })
    }
}

impl ZooCfg {
    /// Returns a refusal for each key that cannot be honoured.
    pub(super) fn add_tls(
        &mut self,
        keys: &mut Keys,
        has_quorum_tls: bool,
        given: &GivenFlags,
    ) -> Vec<String> {
        let mut refusals = Vec::new();
        for (side, is_used) in
            [(PEERS, has_quorum_tls), (CLIENTS, keys.contains_key("secureClientPort"))]
        {
            let mut own = take_with_prefix(keys, side.prefix);
            if !is_used || given.is_offline {
                self.ignored.extend(own.keys().map(|key| format!("{}{key}", side.prefix)));
                continue;
            }
            refusals.extend(self.add_key_store(&mut own, &side, given));
            refusals.extend(self.add_trust_store(&mut own, &side, given));
            self.add_protocols(&mut own);
            for (key, value) in own {
                let is_harmless = match key.as_str() {
                    "hostnameVerification" | "handshakeDetectionTimeoutMillis" => true,
                    "clientHostnameVerification" => side.stem == PEERS.stem || value == "false",
                    "crl" | "ocsp" => value == "false",
                    "authProvider" => value == "x509",
                    _ => false,
                };
                let key = format!("{}{key}", side.prefix);
                match is_harmless {
                    true => self.ignored.push(key),
                    false => refusals.push(format!(
                        "{key} is refused: see the TLS options in `trimaran server --help`"
                    )),
                }
            }
        }
        refusals
    }

    fn add_key_store(
        &mut self,
        keys: &mut Keys,
        side: &Side,
        given: &GivenFlags,
    ) -> Option<String> {
        let Side { prefix, certificate, key, stem, .. } = *side;
        let Store { path, is_pem } =
            Store::take(keys, "keyStore").filter(|_| !given.tls.contains(&certificate))?;
        if is_pem {
            self.values.extend([(certificate, path.clone()), (key, path)]);
            return None;
        }
        Some(format!(
            "{prefix}keyStore.location is a Java key store. Convert it, and add --{certificate} {stem}.pem --{key} {stem}-key.pem:\n    \
             keytool -importkeystore -srckeystore {path} -destkeystore {stem}.p12 -deststoretype PKCS12\n    \
             openssl pkcs12 -in {stem}.p12 -nokeys -out {stem}.pem\n    \
             openssl pkcs12 -in {stem}.p12 -nocerts -nodes -out {stem}-key.pem"
        ))
    }

    fn add_trust_store(
        &mut self,
        keys: &mut Keys,
        side: &Side,
        given: &GivenFlags,
    ) -> Option<String> {
        let Side { prefix, authorities, stem, .. } = *side;
        let store = Store::take(keys, "trustStore");
        // Nodes always verify each other.
        let client_auth =
            keys.remove("clientAuth").filter(|_| stem == CLIENTS.stem).map(|it| it.to_lowercase());
        match (client_auth.as_deref(), store) {
            _ if given.tls.contains(&authorities) => None,
            (Some("none"), _) => None,
            (Some("want"), _) => Some(format!(
                "{prefix}clientAuth is refused: a port requires certificates of all clients (need) or of none (none)"
            )),
            (_, Some(Store { path, is_pem: true })) => {
                self.values.insert(authorities, path);
                None
            }
            (_, Some(Store { path, .. })) => Some(format!(
                "{prefix}trustStore.location is a Java key store. Convert it, and add --{authorities} {stem}-ca.pem:\n    \
                 keytool -list -rfc -keystore {path} > {stem}-ca.pem"
            )),
            (_, None) => Some(format!(
                "{prefix}trustStore.location is missing: add --{authorities} with the CA of the callers"
            )),
        }
    }

    fn add_protocols(&mut self, keys: &mut Keys) {
        let protocol = keys.remove("protocol");
        if keys.remove("enabledProtocols").or(protocol).is_some_and(|it| it == "TLSv1.3") {
            self.values.insert("tls-min-version", "TLS1.3".into());
        }
        self.values.extend(keys.remove("ciphersuites").map(|it| ("cipher-suites", it)));
    }
}
