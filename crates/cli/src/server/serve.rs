//! Runs the server until a termination signal arrives.

use crate::failure::Failure;
use crate::os::signals::Stop;
use server::config::ServerConfig;
use server::error::ServerError;

/// Runs the node; SIGTERM and SIGINT stop it cleanly.
pub(super) fn serve(config: ServerConfig) -> Result<(), Failure> {
    crate::os::block_on(async {
        // Before anything runs, so that no signal is missed.
        let mut stop = Stop::listen()?;
        let asked = async move {
            stop.asked().await;
            tracing::info!("stopping");
        };
        match server::run(config, asked).await {
            // Exit successfully, so that a service manager does not restart a removed member.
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
            "\n  try: stop the process that uses the port (see `ss -ltnp 'sport = :{}'`), or choose other \
             --listen-client-urls and --listen-peer-urls",
            address.port()
        ),
        ServerError::InUse(_) => "\n  try: another --data-dir".to_owned(),
        _ => String::new(),
    };
    Failure::error(format!("{error}{help}"))
}
