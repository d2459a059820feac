//! Shares the node's [`Startup`] between the lane, the sockets and the task that performs its actions.

use crate::error::ServerError;
use crate::os::clock;
use base::Time;
use config::ServerConfig;
use data_dir::record;
use parking_lot::{Mutex, MutexGuard};
use startup::{ProcessIdentity, Startup};
use std::path::PathBuf;
use tokio::sync::Notify;
use tracing::warn;

/// The machine, and where its record is.
#[derive(Debug)]
pub(crate) struct Starter {
    machine: Mutex<Startup>,
    /// Notified after each input.
    pub(crate) changed: Notify,
    /// For [`startup::Question::acl_tokens`].
    pub(crate) acl_tokens: Vec<String>,
    /// Locked during a write.
    data_dir: Mutex<PathBuf>,
}

impl Starter {
    /// Reads the directory, and changes nothing.
    pub(crate) fn new(config: &ServerConfig) -> Result<Self, ServerError> {
        data_dir::check(&config.data_dir)?;
        let directory = record::load(&config.data_dir, config.former_member())?;
        let process = ProcessIdentity { nonce: clock::random(), wall_ms: clock::wall_ms() };
        let machine = Startup::new(config.startup(), directory, process, clock::now());
        Ok(Self {
            machine: machine.into(),
            changed: Notify::new(),
            acl_tokens: config.consul.admission_tokens.clone(),
            data_dir: config.data_dir.clone().into(),
        })
    }

    pub(crate) fn machine(&self) -> MutexGuard<'_, Startup> {
        self.machine.lock()
    }

    /// Gives the machine an input, with the time.
    pub(crate) fn input<T>(&self, input: impl FnOnce(&mut Startup, Time) -> T) -> T {
        let result = input(&mut self.machine(), clock::now());
        self.changed.notify_one();
        result
    }

    /// Writes the record as it is now, so that no write undoes a later one, and returns whether it is durable. It blocks.
    pub(crate) fn store(&self) -> bool {
        let data_dir = self.data_dir.lock();
        let newest = self.machine().record().clone();
        let stored = record::store(&data_dir, &newest);
        stored
            .inspect_err(|why| warn!(%why, "cannot store the addresses of the members; retrying"))
            .is_ok()
    }
}
