//! Resolves the TLS settings of the client.

use super::options::ClientOptions;
use crate::failure::Failure;
use client::Transport;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Role, Rules, Security};

/// The transport that the TLS options select.
pub(crate) fn resolve(options: &ClientOptions) -> Result<Transport, Failure> {
    let own = match (options.given("cert"), options.given("key")) {
        (Some(certificate), Some(key)) => {
            Some(KeyPair { certificate: certificate.into(), key: key.into() })
        }
        (None, None) => None,
        (Some(_), None) => return Err(Failure::arguments("--cert needs --key, its private key")),
        (None, Some(_)) => return Err(Failure::arguments("--key needs --cert, its certificate")),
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

/// A TLS transport with these files. It also applies to addresses without a scheme.
pub(crate) fn from_files(files: Files, verify: bool) -> Result<Transport, Failure> {
    from_options(Options { files, rules: Rules::default(), role: Role::Client { verify } })
}

pub(crate) fn from_options(options: Options) -> Result<Transport, Failure> {
    let security = Security::new(options).map_err(|why| Failure::arguments(why.to_string()))?;
    Ok(Transport { security: Some(security), secure: true, detour: None })
}

/// The paths of a certificate and its key, as `certs` names them.
pub(crate) fn pair_in(dir: &Path, name: &str) -> KeyPair {
    let file = |end: &str| dir.join(format!("{name}.{end}"));
    KeyPair { certificate: file("crt"), key: file("key") }
}
