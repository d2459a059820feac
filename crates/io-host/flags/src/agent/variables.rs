//! The security variables that agents and Consul servers read or reject.

use crate::env::{Environment, variable};
use std::path::PathBuf;

/// Consul's files have no setting for a revocation list, so it comes from the environment.
const REVOCATION_LIST: &str = "TRIMARAN_PEER_CRL_FILE";

/// The protective flags of `trimaran server` whose variables the symlink does not read.
const UNSUPPORTED_PROTECTIONS: &str = "cert-file key-file trusted-ca-file client-cert-auth client-crl-file auto-tls \
    peer-cert-file peer-key-file peer-client-cert-file peer-client-key-file peer-trusted-ca-file peer-client-cert-auth \
    peer-cert-allowed-cn peer-cert-allowed-hostname peer-auto-tls tls-min-version cipher-suites root-password-file \
    audit-log host-whitelist consul-acl-default-policy dns-token-file";

/// The revocation list, if one is set. `has_tls` says whether connections to servers use TLS.
///
/// Callers apply the list to every port that verifies certificates, because a removed server could otherwise use its
/// certificate as a client.
pub(super) fn revocation_list(
    env: &impl Environment,
    has_tls: bool,
) -> Result<Option<PathBuf>, String> {
    if env.is_blank(REVOCATION_LIST) {
        return Err(format!(
            "{REVOCATION_LIST} is empty\n  try: the path of a revocation list, or unset it"
        ));
    }
    let file = env.get(REVOCATION_LIST);
    if file.is_some() && !has_tls {
        return Err(format!(
            "{REVOCATION_LIST} needs TLS to the servers\n  try: verify_outgoing = true with ca_file, cert_file and key_file"
        ));
    }
    Ok(file.map(PathBuf::from))
}

/// Consul's files decide how an agent is secured. An operator who sets one of these variables expects protection that it would
/// not get.
pub(super) fn reject_unsupported(env: &impl Environment) -> Result<(), String> {
    for flag in UNSUPPORTED_PROTECTIONS.split_whitespace() {
        let variable = variable("TRIMARAN_", flag);
        if env.get(&variable).is_some() {
            return Err(format!(
                "{variable} has no effect under the `consul` symlink\n  try: unset it and use Consul's own settings, \
                 with {REVOCATION_LIST} for a revocation list; or use `trimaran server` or `trimaran agent`"
            ));
        }
    }
    Ok(())
}
