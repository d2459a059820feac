//! Runs the server until a termination signal arrives.

use crate::failure::Failure;
use crate::os::signals::Stop;
use server::config::ServerConfig;
use server::error::ServerError;

/// Runs the node; SIGTERM and SIGINT end it in good order.
pub(super) fn serve(config: ServerConfig) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    runtime.block_on(async {
        // Before anything runs, so that no signal is missed.
        let mut stop = Stop::listen()?;
        let asked = async move {
            stop.asked().await;
            tracing::info!("stopping");
        };
        match server::run(config, asked).await {
            // It has ended as it should: a service manager that restarts what fails leaves it alone.
            Err(error @ ServerError::Removed) => {
                tracing::warn!("{error}");
                Ok(())
            }
            outcome => outcome.map_err(failure),
        }
    })
}

fn failure(error: ServerError) -> Failure {
    let help = match &error {
        ServerError::Listen { address, .. } => format!(
            "\n  try: stop what listens there (`ss -ltnp 'sport = :{}'` names it), or another \
             --listen-client-urls and --listen-peer-urls",
            address.port()
        ),
        ServerError::InUse(_) => "\n  try: another --data-dir".to_owned(),
        _ => String::new(),
    };
    Failure::error(format!("{error}{help}"))
}
