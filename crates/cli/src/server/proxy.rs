//! `proxy`: runs a proxy in front of a cluster.

use super::log;
use crate::failure::Failure;
use crate::help;
use crate::os::{self, signals::Stop};
use flags::ProxyArgs;
use ingress::task;
use proxy::Proxy;
use std::ffi::OsString;
use std::io::Write;
use std::sync::Arc;
use tokio::net::TcpListener;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let args = help::parse::<ProxyArgs>(words)?;
    let _log = log::start(&args.log_level, &[], None)?;
    let config = args.config().map_err(Failure::arguments)?;
    os::block_on(async {
        let mut stop = Stop::listen()?;
        let cannot_listen = |why| Failure::io(&format!("listen on {}", args.listen), &why);
        let listener = TcpListener::bind(&args.listen).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        args.check_exposure(address).map_err(Failure::arguments)?;
        let proxy =
            Proxy::new(&config, listener).map_err(|why| Failure::arguments(why.to_string()))?;
        for security in config.client_tls.iter().chain(&config.upstream_tls) {
            task::spawn(Arc::clone(security).keep_fresh());
        }
        let scheme = if config.client_tls.is_some() { "https" } else { "http" };
        // A closed stdout must not stop the proxy.
        let _ = writeln!(std::io::stdout(), "proxy listens on {scheme}://{address}");
        proxy.serve(Box::pin(stop.asked())).await;
        Ok(())
    })
}
