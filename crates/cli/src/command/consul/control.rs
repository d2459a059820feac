//! Implements the `consul` symlink's commands that call an agent, using Consul's flags and
//! environment variables.

use super::api::{Api, escaped};
use super::members::{self, MembersArgs};
use crate::args::{ClientArgs, TokenArgs, transport};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::{os, output};
use clap::{Parser, Subcommand};
use flags::env::{Environment, FixedEnv, ProcessEnv};
use flags::value;
use std::ffi::OsString;
use tls::{KeyPair, Role};

/// Command timeout. It is long because `leave` waits for the servers.
const TIMEOUT: &str = "30s";

/// The operation to request from the agent.
#[derive(Subcommand, Debug)]
enum Order {
    Reload,
    Leave,
    Join {
        #[arg(required = true)]
        addresses: Vec<String>,
    },
    Members(MembersArgs),
}

#[derive(Parser, Debug)]
#[command(name = "consul", no_binary_name = true, args_override_self = true)]
struct ControlArgs {
    #[command(subcommand)]
    order: Order,
    #[arg(long, global = true)]
    http_addr: Option<String>,
    #[arg(long, global = true)]
    token: Option<String>,
    #[arg(long, global = true)]
    token_file: Option<String>,
    #[arg(long, global = true)]
    ca_file: Option<String>,
    #[arg(long, global = true)]
    ca_path: Option<String>,
    #[arg(long, global = true)]
    client_cert: Option<String>,
    #[arg(long, global = true)]
    client_key: Option<String>,
    #[arg(long, global = true)]
    tls_server_name: Option<String>,
}

/// Runs the command named by the first of `words`. As in Consul, errors exit with code 1, and code
/// 2 means that no member matched.
pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let with_two_dashes = |word: &OsString| match word.to_str() {
        Some(flag) if flag.starts_with('-') && !flag.starts_with("--") => format!("-{flag}").into(),
        _ => word.clone(),
    };
    let args = ControlArgs::try_parse_from(words.iter().map(with_two_dashes))?;
    let text = os::block_on(args.call()).map_err(as_consul_failure)?;
    if text.is_empty() {
        return Err(Failure { code: 2, ..Failure::reported() });
    }
    output::write(text)
}

/// Converts a failure to Consul's conventions. The standard hints for connection errors are
/// replaced, because they mention flags that these commands do not have.
fn as_consul_failure(failure: Failure) -> Failure {
    if failure.code != Failure::connection("").code {
        return Failure { code: 1, ..failure };
    }
    Failure::error(format!(
        "{}\n  \
         try: pass the address of a running agent with -http-addr; see `consul -h` for the TLS \
         flags",
        failure.text().lines().next().unwrap_or_default()
    ))
}

fn or_variable(flag: &Option<String>, name: &str) -> Option<String> {
    flag.clone().or_else(|| ProcessEnv.get(name)).filter(|it| !it.is_empty())
}

fn switch_in(variable: &str) -> Option<bool> {
    value::switch(&ProcessEnv.get(variable)?).ok()
}

impl ControlArgs {
    /// Calls the agent and returns the text to print.
    async fn call(&self) -> Result<String, Failure> {
        let context = self.context()?;
        let mut api = Api::new(&context, &TokenArgs { token: self.token()? })?;
        match &self.order {
            Order::Reload => {
                api.put("/v1/agent/reload", "").await?;
                Ok("Configuration reload triggered\n".into())
            }
            Order::Leave => {
                api.put("/v1/agent/leave", "").await?;
                Ok("Graceful leave complete\n".into())
            }
            Order::Join { addresses } => join(&mut api, addresses).await,
            Order::Members(args) => members::table(&mut api, args).await,
        }
    }

    /// Returns the token in Consul's order: `-token-file`, `-token` and, if neither is given,
    /// `CONSUL_HTTP_TOKEN_FILE`. If it is empty, `Api` falls back to `CONSUL_HTTP_TOKEN`.
    fn token(&self) -> Result<Option<String>, Failure> {
        let read = |path: Option<String>| {
            let Some(path) = path else { return Ok(None) };
            let text = flags::text_file::read(&path);
            let text = text.map_err(|why| Failure::io(&format!("read {path}"), &why))?;
            Ok(Some(text.trim().to_owned()).filter(|it| !it.is_empty()))
        };
        let given = |flag: &Option<String>| flag.clone().filter(|it| !it.is_empty());
        match (given(&self.token_file), given(&self.token)) {
            (None, None) => read(or_variable(&None, "CONSUL_HTTP_TOKEN_FILE")),
            (file, token) => Ok(read(file)?.or(token)),
        }
    }

    fn context(&self) -> Result<ClientContext, Failure> {
        let address = or_variable(&self.http_addr, "CONSUL_HTTP_ADDR");
        let address = address.unwrap_or_else(|| "127.0.0.1:8500".into());
        let scheme = if switch_in("CONSUL_HTTP_SSL") == Some(true) { "https" } else { "http" };
        let url = if address.contains("://") { address } else { format!("{scheme}://{address}") };
        let client = ClientArgs {
            endpoints: vec![url.clone()],
            command_timeout: Some(TIMEOUT.into()),
            ..ClientArgs::default()
        };
        let mut context = ClientContext::resolve(&client, &FixedEnv(&[]))?;
        if url.starts_with("https://") {
            context.transport = transport::from_options(self.tls()?)?;
        }
        Ok(context)
    }

    fn tls(&self) -> Result<tls::Options, Failure> {
        let verify = switch_in("CONSUL_HTTP_SSL_VERIFY") != Some(false);
        let mut options = tls::Options { role: Role::Client { verify }, ..tls::Options::default() };
        options.files.authorities = or_variable(&self.ca_file, "CONSUL_CACERT").map(Into::into);
        if verify
            && options.files.authorities.is_none()
            && or_variable(&self.ca_path, "CONSUL_CAPATH").is_some()
        {
            return Err(Failure::error(
                "CA directories are not supported\n  \
                 try: combine the certificates into one file, and pass it with -ca-file or \
                 CONSUL_CACERT",
            ));
        }
        let certificate = or_variable(&self.client_cert, "CONSUL_CLIENT_CERT");
        options.files.own = match (certificate, or_variable(&self.client_key, "CONSUL_CLIENT_KEY"))
        {
            (Some(certificate), Some(key)) => {
                Some(KeyPair { certificate: certificate.into(), key: key.into() })
            }
            (None, None) => None,
            _ => return Err(Failure::error("-client-cert and -client-key must be used together")),
        };
        options.rules.server_alias = or_variable(&self.tls_server_name, "CONSUL_TLS_SERVER_NAME");
        options.rules.requires_alias = options.rules.server_alias.is_some();
        Ok(options)
    }
}

/// Joins each address. As in Consul, the command succeeds if at least one address works.
async fn join(api: &mut Api<'_>, addresses: &[String]) -> Result<String, Failure> {
    let mut joined = 0;
    for address in addresses {
        match api.put(&format!("/v1/agent/join/{}", escaped(address)), "").await {
            Ok(_) => joined += 1,
            Err(why) => output::note!("cannot join {address}: {}", as_consul_failure(why).text()),
        }
    }
    if joined == 0 {
        return Err(Failure::reported());
    }
    Ok(format!("Successfully joined cluster by contacting {joined} nodes.\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_flag_applies_if_the_token_file_is_unset_or_empty() {
        for file in ["--token-file=", "--token-file=/dev/null"] {
            let args = ControlArgs::parse_from(["reload", "--token=secret", file]);
            assert_eq!(args.token().unwrap().as_deref(), Some("secret"), "{file}");
        }
    }
}
