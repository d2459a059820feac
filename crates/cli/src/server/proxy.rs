//! Implements `proxy`, which runs a proxy in front of a cluster.

use super::log;
use crate::failure::Failure;
use crate::help;
use crate::os::{self, signals::Stop};
use config::Address;
use flags::ProxyArgs;
use ingress::task;
use proxy::Proxy;
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

/// A proxy that has passed its startup checks but has not yet made any changes.
pub(super) struct PreparedProxy {
    config: proxy::Config,
    pub(super) address: SocketAddr,
    /// Whether the address is currently in use by another process.
    pub(super) is_occupied: bool,
}

/// Runs the side-effect-free part of startup. Must be called within a Tokio runtime.
pub(super) fn prepare(args: &ProxyArgs) -> Result<PreparedProxy, Failure> {
    log::check(&args.log_level, &[], None)?;
    let config = args.config().map_err(Failure::arguments)?;
    let cannot_listen = |why| Failure::io(&format!("listen on {}", args.listen), &why);
    let mut error = io::ErrorKind::AddrNotAvailable.into();
    // Try each address, since a name may resolve to an address family that this machine does not
    // support.
    for address in args.listen.to_socket_addrs().map_err(cannot_listen)? {
        match server::is_occupied(&Address::Tcp(address)) {
            Ok(is_occupied) => {
                args.check_exposure(address).map_err(Failure::arguments)?;
                Proxy::check(&config, address)
                    .map_err(|why| Failure::arguments(why.to_string()))?;
                return Ok(PreparedProxy { config, address, is_occupied });
            }
            Err(why) => error = why,
        }
    }
    Err(cannot_listen(error))
}

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let args = help::parse::<ProxyArgs>(words)?;
    let _log = log::start(&args.log_level, &[], None)?;
    os::block_on(async {
        let PreparedProxy { config, address, .. } = prepare(&args)?;
        let mut stop = Stop::listen()?;
        let cannot_listen = |why| Failure::io(&format!("listen on {address}"), &why);
        let listener = server::listen_tcp(address).map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let proxy =
            Proxy::new(&config, listener).map_err(|why| Failure::arguments(why.to_string()))?;
        for security in config.client_tls.iter().chain(&config.upstream_tls) {
            task::spawn(Arc::clone(security).keep_fresh());
        }
        let scheme = if config.client_tls.is_some() { "https" } else { "http" };
        // A closed stdout must not stop the proxy.
        let _ = writeln!(io::stdout(), "proxy is listening on {scheme}://{address}");
        proxy.serve(Box::pin(stop.requested())).await;
        Ok(())
    })
}
