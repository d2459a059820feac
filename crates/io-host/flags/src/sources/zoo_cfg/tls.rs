//! Translates the `ssl.*` keys. Key stores and trust stores are not converted here. They are read
//! in place when the certificates are loaded.

use super::properties::{Keys, take_with_prefix};
use super::{GivenFlags, PortTls, ZooCfg};
use tls::Password;
use treatment::Notices;

/// The TLS 1.3 cipher suites. A port that supports TLS 1.3 always offers all of them.
const SUITES_OF_13: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/// The key prefix and flag names for either client or peer connections.
#[derive(PartialEq, Eq)]
struct Side {
    prefix: &'static str,
    certificate: &'static str,
    key: &'static str,
    authorities: &'static str,
}

const CLIENTS: Side = Side {
    prefix: "ssl.",
    certificate: "cert-file",
    key: "key-file",
    authorities: "trusted-ca-file",
};
const PEERS: Side = Side {
    prefix: "ssl.quorum.",
    certificate: "peer-cert-file",
    key: "peer-key-file",
    authorities: "peer-trusted-ca-file",
};

/// A key store or a trust store.
struct Store {
    path: String,
    password: Password,
}

impl Side {
    fn take(&self, keys: &mut Keys, name: &str) -> Option<String> {
        keys.remove(&format!("{}{name}", self.prefix))
    }

    fn take_store(&self, keys: &mut Keys, name: &str) -> Option<Store> {
        let mut take = |part: &str| self.take(keys, &format!("{name}.{part}"));
        // The store type is detected from the file contents.
        take("type");
        let text = take("password").unwrap_or_default();
        let password = match take("passwordPath") {
            Some(path) => Password::File(path.into()),
            None => Password::Text(text),
        };
        Some(Store { path: take("location")?, password })
    }

    fn take_protocols(&self, keys: &mut Keys, notices: &mut Notices) -> Result<PortTls, String> {
        let protocol = self.take(keys, "protocol");
        let suites = self.take(keys, "ciphersuites").unwrap_or_default();
        let versions = match self.take(keys, "enabledProtocols") {
            Some(versions) => versions,
            None => {
                protocol.filter(|it| it == "TLSv1.3").unwrap_or_else(|| "TLSv1.2,TLSv1.3".into())
            }
        };
        // TLS 1.3 suite names do not include a key exchange, so they do not contain `_WITH_`.
        let has_12 =
            versions.contains("TLSv1.2") && (suites.is_empty() || suites.contains("_WITH_"));
        let has_13 = versions.contains("TLSv1.3");
        if !has_12 && !has_13 {
            return Err(format!(
                "{}enabledProtocols must include TLSv1.3, or TLSv1.2 along with a TLS 1.2 \
                 cipher suite",
                self.prefix
            ));
        }
        if !has_13 && *self == PEERS {
            let why = "TLS 1.3 is always enabled between members";
            notices.warn("ssl.quorum.enabledProtocols", why, "add TLSv1.3 to the list");
        }
        if has_13 && !suites.is_empty() && !SUITES_OF_13.iter().all(|it| suites.contains(it)) {
            let why = "TLS 1.3 cipher suites cannot be restricted";
            let hint = format!("add {} to the list", SUITES_OF_13.join(","));
            notices.warn(format!("{}ciphersuites", self.prefix), why, &hint);
        }
        let mut port = PortTls::default();
        if has_12 {
            port.suites = suites;
        } else {
            port.version_min = "TLS1.3";
        }
        // Peers always keep TLS 1.3. Release 0.1 applies the client TLS versions to peer
        // connections, so one of its nodes may accept only TLS 1.3.
        if !has_13 && *self == CLIENTS {
            port.version_max = "TLS1.2";
        }
        Ok(port)
    }
}

impl ZooCfg {
    /// Consumes the supported TLS keys, and all TLS keys for ports that are not in use. Returns an
    /// error message for each invalid setting.
    pub(super) fn add_tls(
        &mut self,
        keys: &mut Keys,
        has_quorum_tls: bool,
        given: &GivenFlags,
    ) -> Vec<String> {
        let mut rejections = Vec::new();
        if has_quorum_tls && !given.is_offline {
            match self.add_port(keys, &PEERS, given) {
                Ok(port) => self.peer_tls = port,
                Err(why) => rejections.push(why),
            }
        } else {
            take_with_prefix(keys, PEERS.prefix);
        }
        if keys.contains_key("secureClientPort") && !given.is_offline {
            match self.add_port(keys, &CLIENTS, given) {
                Ok(port) => self.client_tls = port,
                Err(why) => rejections.push(why),
            }
        } else {
            let needs_certificates =
                keys.get("ssl.clientAuth").is_some_and(|it| it.eq_ignore_ascii_case("need"));
            if needs_certificates && !given.is_offline {
                rejections.push(
                    "ssl.clientAuth=need has no effect without secureClientPort\n  \
                     try: set secureClientPort, or remove ssl.clientAuth"
                        .into(),
                );
            }
            keys.retain(|key, _| !key.starts_with(CLIENTS.prefix) || key.starts_with(PEERS.prefix));
        }
        rejections
    }

    fn add_port(
        &mut self,
        keys: &mut Keys,
        side: &Side,
        given: &GivenFlags,
    ) -> Result<PortTls, String> {
        let Side { prefix, certificate, key, authorities } = *side;
        let key_store = side.take_store(keys, "keyStore");
        let trust_store = side.take_store(keys, "trustStore");
        // Peer connections always use mutual TLS, so `clientAuth` only applies to clients.
        let client_auth = side.take(keys, "clientAuth").filter(|_| *side == CLIENTS);
        let client_auth = client_auth.unwrap_or_default().to_lowercase();
        let mut port = side.take_protocols(keys, &mut self.notices)?;
        if let Some(store) = key_store.filter(|_| !given.tls.contains(&certificate)) {
            self.values.insert(certificate, store.path.clone());
            self.values.insert(key, store.path);
            port.passwords.own = Some(store.password);
        }
        if given.tls.contains(&authorities) || client_auth == "none" {
            return Ok(port);
        }
        if client_auth == "want" {
            return Err(format!(
                "{prefix}clientAuth=want is not supported, because client certificates cannot \
                 be optional; use need or none"
            ));
        }
        let store = trust_store.ok_or_else(|| {
            format!(
                "{prefix}trustStore.location is missing; set it or --{authorities} to the CA \
                 that issued the connecting side's certificates"
            )
        })?;
        self.values.insert(authorities, store.path);
        port.passwords.authorities = Some(store.password);
        Ok(port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(lines: &str, flags: &[&'static str]) -> Result<ZooCfg, String> {
        let lines = format!("secureClientPort=1 ssl.quorum.trustStore.location=/q {lines}");
        let pairs = lines.split_whitespace().filter_map(|it| it.split_once('='));
        let mut keys = pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let given = GivenFlags { tls: flags.into(), ..GivenFlags::default() };
        let mut cfg = ZooCfg::default();
        cfg.add_tls(&mut keys, true, &given).pop().map_or(Ok(cfg), Err)
    }

    #[test]
    fn each_store_has_its_own_password_unless_a_flag_replaces_it() {
        let lines = "ssl.keyStore.location=/k.jks ssl.keyStore.password=secret ssl.trustStore.location=/t \
                     ssl.trustStore.password=unused ssl.trustStore.passwordPath=/p";
        let cfg = translated(lines, &[]).unwrap();
        assert_eq!(cfg.client_tls.passwords.own, Some(Password::Text("secret".into())));
        assert_eq!(cfg.client_tls.passwords.authorities, Some(Password::File("/p".into())));
        assert_eq!(cfg.peer_tls.passwords.authorities, Some(Password::Text(String::new())));
        assert!(!format!("{cfg:?}").contains("secret"));
        let cfg = translated(lines, &["cert-file", "trusted-ca-file"]).unwrap();
        assert_eq!(cfg.client_tls.passwords, tls::Passwords::default());
    }

    #[test]
    fn clients_are_verified_unless_the_file_says_otherwise() {
        assert!(translated("", &[]).unwrap_err().contains("ssl.trustStore.location is missing"));
        let cfg = translated("ssl.clientAuth=NONE ssl.quorum.clientAuth=none", &[]).unwrap();
        assert_eq!(Vec::from_iter(cfg.values.into_keys()), ["peer-trusted-ca-file"]);
    }

    /// Regression test: the client cipher suites used to override the peer cipher suites, and TLS
    /// 1.3 suites were rejected.
    #[test]
    fn each_port_has_its_own_versions_and_suites() {
        let lines = "ssl.clientAuth=none ssl.enabledProtocols=TLSv1.2 ssl.ciphersuites=A_WITH_B \
                     ssl.quorum.ciphersuites=TLS_AES_256_GCM_SHA384";
        let cfg = translated(lines, &[]).unwrap();
        let text = |it: PortTls| format!("{}..{} {}", it.version_min, it.version_max, it.suites);
        assert_eq!(text(cfg.client_tls), "..TLS1.2 A_WITH_B");
        assert_eq!(text(cfg.peer_tls), "TLS1.3.. ");
        assert_eq!(cfg.notices.warnings[0].setting, "ssl.quorum.ciphersuites");
        let cfg =
            translated("ssl.clientAuth=none ssl.quorum.enabledProtocols=TLSv1.2", &[]).unwrap();
        assert_eq!(cfg.notices.warnings[0].setting, "ssl.quorum.enabledProtocols");
        assert!(translated("ssl.enabledProtocols=TLSv1.1", &[]).unwrap_err().contains("TLSv1.3"));
    }
}
