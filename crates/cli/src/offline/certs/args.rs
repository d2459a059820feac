//! Defines the arguments of `certs`.

use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// What `certs` can be told.
#[derive(Parser, Debug)]
#[command(
    name = "trimaran certs",
    args_override_self = true,
    about = "Create and revoke certificates, if you have no certificate authority (CA) of your own",
    disable_help_subcommand = true,
    before_help = "Examples:
  trimaran certs init                              create a CA in ./certs
  trimaran certs node n1 10.0.0.1 n1.example.org   a certificate for a node and its hosts
  trimaran certs client app                        a certificate for a client
  trimaran certs ls                                list all, with the days until they expire
  trimaran certs revoke app                        add it to the revocation list",
    after_help = "Each certificate is two files: NAME.crt, and NAME.key, which only its owner can read. Whoever has
ca.key can make certificates: keep it away from the nodes, which need ca.crt alone."
)]
pub(crate) struct CertsArgs {
    /// Where the files are
    #[arg(long, global = true, value_name = "DIR", default_value = "certs")]
    pub(crate) dir: PathBuf,
    #[command(subcommand)]
    pub(crate) verb: CertsVerb,
}

/// What is done with certificates.
#[derive(Subcommand, Debug)]
pub(crate) enum CertsVerb {
    /// Create a certificate authority (CA), which signs all other certificates
    Init {
        /// Its common name. Two CAs of one cluster need different names; the default is unique
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a node's certificate, for its client port and its peer port
    Node {
        /// The name of the node; its files are called by it
        name: String,
        /// Addresses and DNS names of the node; localhost is added
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// Create a client's certificate; the peer port does not accept it
    Client {
        /// The name of its user; its files are called by it
        name: String,
        #[command(flatten)]
        making: IssueArgs,
    },
    /// List all certificates, with the days until they expire
    Ls,
    /// Add all certificates of a name to the revocation list (CRL), crl.pem
    Revoke {
        /// The name of its files
        name: String,
        /// Only those that were replaced with --force; the current one stays valid
        #[arg(long)]
        replaced: bool,
    },
}

/// How certificates are made.
#[derive(Args, Debug)]
pub(crate) struct IssueArgs {
    /// How many days it lasts [default: 3650 for a CA, else 365]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) days: Option<u16>,
    /// Replace files that are there
    #[arg(long)]
    pub(crate) force: bool,
}
