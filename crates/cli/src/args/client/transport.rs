//! Resolves the client's TLS settings.

use super::options::ClientOptions;
use crate::failure::Failure;
use client::Transport;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Role, Rules, Security};

/// Builds the transport selected by the TLS options.
pub(crate) fn resolve(options: &ClientOptions) -> Result<Transport, Failure> {
    let own = match (options.given("cert"), options.given("key")) {
        (Some(certificate), Some(key)) => {
            Some(KeyPair { certificate: certificate.into(), key: key.into() })
        }
        (None, None) => None,
        (Some(_), None) => return Err(Failure::arguments("--cert requires --key")),
        (None, Some(_)) => return Err(Failure::arguments("--key requires --cert")),
    };
    let authorities = options.given("cacert").map(PathBuf::from);
    let verify = !options.switch("insecure-skip-tls-verify")?;
    let plain = options.switch("insecure-transport")?;
    let given = own.is_some() || authorities.is_some();
    if !given && verify {
        return Ok(Transport { security: None, secure: !plain, detour: None });
    }
    let files = Files { own, authorities, ..Files::default() };
    from_files(files, verify).map(|transport| Transport { secure: given || !plain, ..transport })
}

/// Builds a TLS transport from these files. TLS is also used for addresses without a scheme.
pub(crate) fn from_files(files: Files, verify: bool) -> Result<Transport, Failure> {
    from_options(Options { files, rules: Rules::default(), role: Role::Client { verify } })
}

pub(crate) fn from_options(options: Options) -> Result<Transport, Failure> {
    let security = Security::new(options).map_err(|why| Failure::arguments(why.to_string()))?;
    Ok(Transport { security: Some(security), secure: true, detour: None })
}

/// Returns the certificate and key paths for `name`, following the naming scheme of
/// `trimaran certs`.
pub(crate) fn pair_in(dir: &Path, name: &str) -> KeyPair {
    let file = |end: &str| dir.join(format!("{name}.{end}"));
    KeyPair { certificate: file("crt"), key: file("key") }
}
