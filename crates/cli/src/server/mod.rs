//! `server`: runs one node, configured with etcd's flags. `proxy`: runs a proxy. Uses `args`, `help` and `os`.

mod auto_tls;
mod banner;
mod config;
pub(crate) mod flags;
mod guard;
mod join;
mod log;
pub(crate) mod proxy;
mod serve;

use crate::args::env;
use crate::failure::Failure;
use crate::help;
pub(crate) use config::restored;
use diagnosis::address::is_loopback;
use flags::{ServerArgs, unsupported};
use server::config::ServerConfig;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

/// `start_relay` gets the value of `--dev-relay` and the node's name. Its result is dropped when the node has stopped.
pub(crate) fn run<R>(
    words: &[OsString],
    start_relay: impl FnOnce(&Path, &str) -> Result<R, Failure>,
) -> Result<(), Failure> {
    let words = unsupported::with_two_dashes(words);
    unsupported::refuse_flags(&words)?;
    let args = help::parse::<ServerArgs>(&words)?;
    unsupported::refuse_variables(&env::ProcessEnv)?;
    let resolved = config::resolve(&args, &env::ProcessEnv)?;
    // Before certificates are written there, and before a cluster is asked to add this node.
    server::config::check_data_dir(&resolved.config.data_dir)
        .map_err(|why| Failure::error(why.to_string()))?;
    if args.own_session {
        // It fails only if the process already leads a session, which is fine.
        let _ = rustix::process::setsid();
    }
    if let Some(guardian) = &args.die_with {
        guard::die_with(guardian)?;
    }
    let relay = args.dev_relay.as_ref().map(|dir| start_relay(dir, &resolved.config.name));
    let _relay = relay.transpose()?;
    let _flush = log::start(&resolved.log_level)?;
    for name in unsupported::unknown_variables(&env::ProcessEnv) {
        tracing::warn!(name, "ignored an environment variable that matches no flag");
    }
    // A closed stdout must not stop the node.
    let _ = std::io::stdout().write_all(banner::of(&resolved.config, resolved.joins).as_bytes());
    let mut config = resolved.config;
    warn_of_loopback(&config);
    warn_of_unused(&config);
    if let Some(years) = resolved.auto_tls {
        auto_tls::prepare(&config, years)?;
    }
    if resolved.joins {
        join::prepare(resolved.join.as_deref(), &mut config)?;
    }
    serve::serve(config)
}

/// Warns if certificates are configured but a listener does not use TLS.
fn warn_of_unused(config: &ServerConfig) {
    for (flag, listen, tls) in [
        ("listen-client-urls", &config.listen_client, &config.client_tls),
        ("listen-peer-urls", &config.listen_peer, &config.peer_tls),
    ] {
        if tls.is_some() && listen.iter().any(|listen| !listen.secure) {
            tracing::warn!(
                flag,
                "certificates are configured, but an http:// URL of this flag is served without TLS"
            );
        }
    }
}

/// Warns if a member of a multi-machine cluster advertises only loopback client URLs.
fn warn_of_loopback(config: &ServerConfig) {
    let ServerConfig { listen_peer, advertise_client_urls: advertised, .. } = config;
    let alone = listen_peer.iter().all(|listen| listen.address.ip().is_loopback());
    if !alone && advertised.iter().all(|url| is_loopback(url)) {
        tracing::warn!(
            url = advertised.join(","),
            "this node advertises a loopback address to clients; set \
             --listen-client-urls or --advertise-client-urls to an address of this machine"
        );
    }
}
