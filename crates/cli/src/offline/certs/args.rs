//! Defines the arguments of `certs`.

use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// Create and revoke TLS certificates
///
/// Use these commands if you do not have your own certificate authority (CA). Each certificate
/// consists of NAME.crt and NAME.key. Anyone who has ca.key can issue certificates, so do not copy
/// it to the members. A member only needs ca.crt, crl.pem, and its own certificate and key, in the
/// directory that you pass to `trimaran server --certs-dir`.
#[derive(Parser, Debug)]
#[command(name = "trimaran certs", args_override_self = true)]
pub(crate) struct CertsArgs {
    /// Directory in which to store the certificates
    #[arg(long, global = true, value_name = "DIR", default_value = "certs")]
    pub(crate) dir: PathBuf,
    #[command(subcommand)]
    pub(crate) command: CertsCommand,
}

/// Subcommands of `certs`.
#[derive(Subcommand, Debug)]
pub(crate) enum CertsCommand {
    /// Create a certificate authority (CA), which signs all other certificates
    Init {
        /// Common name of the CA; CAs used in the same cluster must have different names [default:
        /// a unique name]
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a member certificate for both the client and peer ports
    Node {
        /// Member name, which is also used for the file names
        name: String,
        /// IP addresses and DNS names of the member; localhost is always included
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a client certificate, which is not accepted on the peer port
    Client {
        /// User name, which is also used for the file names
        name: String,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// List all certificates and the number of days until they expire
    List,
    /// Revoke all certificates issued for a name, by adding them to the revocation list in crl.pem
    Revoke {
        /// Name of the certificate
        name: String,
        /// Revoke only the certificates that have been replaced, and keep the current one
        #[arg(long)]
        replaced: bool,
    },
}

/// Options for issuing a certificate.
#[derive(Args, Debug)]
pub(crate) struct IssueArgs {
    /// Validity period in days [default: 3650 for a CA, otherwise 365]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) days: Option<u16>,
    /// Overwrite existing files
    #[arg(long)]
    pub(crate) yes: bool,
}
