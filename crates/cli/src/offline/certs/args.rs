//! Defines the arguments of `certs`.

use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// Create and revoke TLS certificates
///
/// Use this if you have no certificate authority (CA) of your own. Each certificate consists of NAME.crt and NAME.key.
/// Anyone with ca.key can issue certificates, so keep it off the nodes: a node needs ca.crt, crl.pem and its own two
/// files, in the directory that you pass to `trimaran server --certs-dir`.
#[derive(Parser, Debug)]
#[command(name = "trimaran certs", args_override_self = true)]
pub(crate) struct CertsArgs {
    /// Directory of the certificates
    #[arg(long, global = true, value_name = "DIR", default_value = "certs")]
    pub(crate) dir: PathBuf,
    #[command(subcommand)]
    pub(crate) command: CertsCommand,
}

/// The subcommands of `certs`.
#[derive(Subcommand, Debug)]
pub(crate) enum CertsCommand {
    /// Create a certificate authority (CA), which signs all other certificates
    Init {
        /// Common name of the CA; two CAs of one cluster need different names [default: a unique name]
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a node's certificate, for its client port and its peer port
    Node {
        /// Name of the node, and of its files
        name: String,
        /// IP addresses and DNS names of the node; localhost is always added
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a client's certificate; the peer port does not accept it
    Client {
        /// Name of the user, and of the files
        name: String,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// List all certificates, with the days until they expire
    List,
    /// Add all certificates of a name to the revocation list (CRL), crl.pem
    Revoke {
        /// Name of the certificate
        name: String,
        /// Revoke only certificates that a newer one has replaced, and keep the current one
        #[arg(long)]
        replaced: bool,
    },
}

/// The options for issuing a certificate.
#[derive(Args, Debug)]
pub(crate) struct IssueArgs {
    /// Validity in days [default: 3650 for a CA, otherwise 365]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) days: Option<u16>,
    /// Confirm that existing files are replaced
    #[arg(long)]
    pub(crate) yes: bool,
}
