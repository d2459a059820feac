//! Reads or rejects the security-related environment variables for agents and Consul servers.

use crate::env::{Environment, variable};
use std::path::PathBuf;

/// The variable that specifies a certificate revocation list (CRL). The Consul configuration format
/// has no setting for one.
const REVOCATION_LIST: &str = "TRIMARAN_PEER_CRL_FILE";

/// The security-related flags of `trimaran server` whose environment variables are not read under
/// the `consul` symlink.
const UNSUPPORTED_PROTECTIONS: &str = "certs-dir cert-file key-file trusted-ca-file client-cert-auth client-crl-file auto-tls \
    peer-cert-file peer-key-file peer-client-cert-file peer-client-key-file peer-trusted-ca-file peer-client-cert-auth \
    peer-cert-allowed-cn peer-cert-allowed-hostname peer-auto-tls tls-min-version cipher-suites root-password-file \
    audit-log host-whitelist consul-acl-default-policy dns-token-file";

/// Returns the path of the CRL, if one is set. `has_tls` is true if connections to servers use TLS.
///
/// Callers apply the CRL to every port that verifies certificates. Otherwise, a removed server
/// could still use its certificate to connect as a client.
pub(super) fn revocation_list(
    env: &impl Environment,
    has_tls: bool,
) -> Result<Option<PathBuf>, String> {
    if env.is_blank(REVOCATION_LIST) {
        return Err(format!(
            "{REVOCATION_LIST} is empty\n  \
             try: set it to the path of a revocation list, or unset it"
        ));
    }
    let file = env.get(REVOCATION_LIST);
    if file.is_some() && !has_tls {
        return Err(format!(
            "{REVOCATION_LIST} requires TLS for connections to the servers\n  \
             try: set verify_outgoing = true along with ca_file, cert_file and key_file"
        ));
    }
    Ok(file.map(PathBuf::from))
}

/// Returns an error if an unsupported security variable is set. Only the Consul configuration
/// controls how an agent is secured, and ignoring the variable would leave the agent less secure
/// than the operator expects.
pub(super) fn reject_unsupported(env: &impl Environment) -> Result<(), String> {
    for flag in UNSUPPORTED_PROTECTIONS.split_whitespace() {
        let variable = variable("TRIMARAN_", flag);
        if env.get(&variable).is_some() {
            return Err(format!(
                "{variable} has no effect under the `consul` symlink\n  \
                 try: unset it and use the equivalent Consul setting (or {REVOCATION_LIST} for \
                 a revocation list), or run `trimaran server` or `trimaran agent` instead"
            ));
        }
    }
    Ok(())
}
