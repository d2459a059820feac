//! Resolves the TLS settings of the client.

use super::client::TlsArgs;
use crate::args::env::{Environment, resolve_option};
use crate::failure::Failure;
use client::Transport;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Role, Rules, Security};

/// flag > `TRIMARAN_…` > `ETCDCTL_…` > default.
pub(crate) fn resolve(args: &TlsArgs, environment: &dyn Environment) -> Result<Transport, Failure> {
    // An empty flag overrides the environment variable.
    let of = |flag: &Option<String>, name| {
        let value = resolve_option(flag.as_deref(), name, "ETCDCTL_", environment);
        value.filter(|value| !value.is_empty())
    };
    let is_set = |flag: &Option<String>, name, default: bool| match of(flag, name).as_deref() {
        None => Ok(default),
        Some("true" | "1") => Ok(true),
        Some("false" | "0") => Ok(false),
        Some(other) => {
            Err(Failure::arguments(format!("--{name} is {other:?}; expected true or false")))
        }
    };
    let own = match (of(&args.cert, "cert"), of(&args.key, "key")) {
        (Some(certificate), Some(key)) => {
            Some(KeyPair { certificate: certificate.into(), key: key.into() })
        }
        (None, None) => None,
        (Some(_), None) => return Err(Failure::arguments("--cert needs --key, its private key")),
        (None, Some(_)) => return Err(Failure::arguments("--key needs --cert, its certificate")),
    };
    let authorities = of(&args.cacert, "cacert").map(PathBuf::from);
    let verify = !is_set(&args.insecure_skip_tls_verify, "insecure-skip-tls-verify", false)?;
    let plain = is_set(&args.insecure_transport, "insecure-transport", true)?;
    let given = own.is_some() || authorities.is_some();
    if !given && verify {
        return Ok(Transport { security: None, secure: !plain });
    }
    let files = Files { own, authorities, revoked: None };
    from_files(files, verify).map(|transport| Transport { secure: given || !plain, ..transport })
}

/// A TLS transport with these files. It also applies to addresses without a scheme.
pub(crate) fn from_files(files: Files, verify: bool) -> Result<Transport, Failure> {
    let options = Options { files, rules: Rules::default(), role: Role::Client { verify } };
    let security = Security::new(options).map_err(|why| Failure::arguments(why.to_string()))?;
    Ok(Transport { security: Some(security), secure: true })
}

/// The paths of a certificate and its key, as `certs` names them.
pub(crate) fn pair_in(dir: &Path, name: &str) -> KeyPair {
    let file = |end: &str| dir.join(format!("{name}.{end}"));
    KeyPair { certificate: file("crt"), key: file("key") }
}
