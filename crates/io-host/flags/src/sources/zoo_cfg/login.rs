//! Translates the ZooKeeper authentication keys: SASL users, required authentication and
//! superusers.

use super::ZooCfg;
use super::properties::{JAAS, Keys, take_switch, take_with_prefix};

impl ZooCfg {
    pub(super) fn add_login(&mut self, keys: &mut Keys) -> Result<(), String> {
        if let Some(location) = keys.remove(JAAS) {
            // Java also accepts a URL here. A second `=` tells it to skip its default JAAS files.
            let path = location.trim_start_matches('=').trim_start_matches("file:");
            self.values.insert("zookeeper-sasl-users", path.into());
        }
        self.jaas.section = keys.remove("sasl.serverconfig");
        self.jaas.super_password = keys.remove("SASLAuthenticationProvider.superPassword");
        let allows_failed = take_switch(keys, "allowSaslFailedClients");
        self.values.insert("zookeeper-allow-failed-sasl", allows_failed.to_string());
        if let Some(digest) = keys.remove("DigestAuthenticationProvider.superDigest") {
            self.values.insert("zookeeper-super-digest", digest);
        }
        let mut users = Vec::from_iter(keys.remove("superUser"));
        users.extend(take_with_prefix(keys, "superUser.").into_values());
        users.extend(keys.remove("X509AuthenticationProvider.superUser"));
        if !users.is_empty() {
            // Separate the names with semicolons, because certificate subjects contain commas.
            self.values.insert("zookeeper-super-users", users.join(";") + ";");
        }
        if let Some(schemes) = required_schemes(keys)? {
            self.values.insert("zookeeper-require-auth", schemes);
        }
        Ok(())
    }
}

fn required_schemes(keys: &mut Keys) -> Result<Option<String>, String> {
    let schemes = keys.remove("enforce.auth.schemes");
    // ZooKeeper treats any value other than `true` as false, so a typo would silently allow
    // unauthenticated clients. Reject such values instead.
    let mut take = |key: &str| match keys.remove(key) {
        Some(text) => {
            text.to_lowercase().parse().map_err(|_| format!("{key} must be true or false"))
        }
        None => Ok(false),
    };
    let is_enforced = take("enforce.auth.enabled")?;
    if take("sessionRequireClientSASLAuth")? {
        return Ok(Some("sasl".into()));
    }
    if is_enforced && schemes.is_none() {
        return Err("enforce.auth.enabled requires enforce.auth.schemes, for example sasl".into());
    }
    Ok(schemes.filter(|_| is_enforced))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemes_apply_only_if_enforced_and_required_sasl_overrides_them() {
        let required = |lines: &str| {
            let pairs = lines.split(' ').filter_map(|it| it.split_once('='));
            required_schemes(&mut pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect())
        };
        let enforced = "enforce.auth.enabled=TRUE enforce.auth.schemes=x509,ip";
        assert_eq!(required(enforced), Ok(Some("x509,ip".into())));
        let both = format!("{enforced} sessionRequireClientSASLAuth=true");
        assert_eq!(required(&both), Ok(Some("sasl".into())));
        assert_eq!(required("enforce.auth.schemes=sasl"), Ok(None));
        required("enforce.auth.enabled=true").unwrap_err();
        required("sessionRequireClientSASLAuth=yes").unwrap_err();
    }
}
