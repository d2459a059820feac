//! `consul reload` and `consul leave`, with Consul's flags and variables.

use super::api::Api;
use crate::args::{ClientArgs, TokenArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::{os, output};
use clap::Parser;
use flags::env::{Environment, FixedEnv, ProcessEnv};
use flags::value;
use std::ffi::OsString;

/// A leave waits for the servers.
const TIMEOUT: &str = "30s";

/// What an agent is asked to do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    Reload,
    Leave,
}

#[derive(Parser, Debug)]
#[command(name = "consul", no_binary_name = true, args_override_self = true)]
struct ControlArgs {
    #[arg(long)]
    http_addr: Option<String>,
    #[arg(long)]
    token: Option<String>,
    #[arg(long)]
    token_file: Option<String>,
    #[arg(long)]
    ca_file: Option<String>,
    #[arg(long)]
    client_cert: Option<String>,
    #[arg(long)]
    client_key: Option<String>,
}

pub(crate) fn run(order: Order, words: &[OsString]) -> Result<(), Failure> {
    let with_two_dashes = |word: &OsString| match word.to_str() {
        Some(flag) if flag.starts_with('-') && !flag.starts_with("--") => format!("-{flag}").into(),
        _ => word.clone(),
    };
    let args = ControlArgs::try_parse_from(words.iter().map(with_two_dashes))?;
    let token = TokenArgs { token: args.token()? };
    let context = ClientContext::resolve(&args.client(), &FixedEnv(&[]))?;
    let (path, done) = match order {
        Order::Reload => ("/v1/agent/reload", "Configuration reload triggered\n"),
        Order::Leave => ("/v1/agent/leave", "Graceful leave complete\n"),
    };
    os::block_on(async { Api::new(&context, &token)?.put(path, "").await })?;
    output::write(done)
}

fn or_variable(flag: &Option<String>, name: &str) -> Option<String> {
    flag.clone().or_else(|| ProcessEnv.get(name))
}

impl ControlArgs {
    /// `Api` falls back to `CONSUL_HTTP_TOKEN`.
    fn token(&self) -> Result<Option<String>, Failure> {
        match (&self.token, or_variable(&self.token_file, "CONSUL_HTTP_TOKEN_FILE")) {
            (None, Some(path)) => std::fs::read_to_string(&path)
                .map(|text| Some(text.trim().to_owned()))
                .map_err(|why| Failure::io(&format!("read {path}"), &why)),
            (token, _) => Ok(token.clone()),
        }
    }

    fn client(&self) -> ClientArgs {
        let address = or_variable(&self.http_addr, "CONSUL_HTTP_ADDR");
        let address = address.unwrap_or_else(|| "127.0.0.1:8500".into());
        let is_secure =
            ProcessEnv.get("CONSUL_HTTP_SSL").is_some_and(|it| value::switch(&it) == Ok(true));
        let scheme = if is_secure { "https" } else { "http" };
        let url = if address.contains("://") { address } else { format!("{scheme}://{address}") };
        let mut client =
            ClientArgs { command_timeout: Some(TIMEOUT.into()), ..ClientArgs::default() };
        if url.starts_with("https://") {
            client.tls.cacert = or_variable(&self.ca_file, "CONSUL_CACERT");
            client.tls.cert = or_variable(&self.client_cert, "CONSUL_CLIENT_CERT");
            client.tls.key = or_variable(&self.client_key, "CONSUL_CLIENT_KEY");
        }
        client.endpoints = vec![url];
        client
    }
}
