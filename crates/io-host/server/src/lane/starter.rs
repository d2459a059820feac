//! Shares the node's [`Startup`] state machine between the lane, the sockets and the task that
//! performs its actions.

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

/// The startup state machine and the location of its persistent record.
#[derive(Debug)]
pub(crate) struct Starter {
    machine: Mutex<Startup>,
    /// Notified after each input.
    pub(crate) changed: Notify,
    /// The tokens to prove in [`startup::Question::token_proofs`].
    pub(crate) acl_tokens: Vec<consul::Secret>,
    /// True if the node has neither a master key nor `--allow-plaintext`.
    is_plaintext_by_default: bool,
    /// The data directory. The lock is held while the record is being written.
    data_dir: Mutex<PathBuf>,
}

impl Starter {
    /// Loads the startup state from the data directory, without modifying it.
    pub(crate) fn new(config: &ServerConfig) -> Result<Self, ServerError> {
        data_dir::check(&config.data_dir)?;
        let directory = record::load(&config.data_dir, config.former_member())?;
        let process = ProcessIdentity { nonce: clock::random(), wall_ms: clock::wall_ms() };
        let settings = config.startup();
        let is_plaintext_by_default = settings.is_plaintext_by_default;
        let machine = Startup::new(settings, directory, process, clock::now());
        Ok(Self {
            machine: machine.into(),
            changed: Notify::new(),
            acl_tokens: config
                .consul
                .admission_tokens
                .iter()
                .map(|it| consul::Secret::of(it))
                .collect(),
            is_plaintext_by_default,
            data_dir: config.data_dir.clone().into(),
        })
    }

    /// See [`startup::Question::lacks_key`].
    pub(crate) fn lacks_key(&self) -> bool {
        let data_dir = self.data_dir.lock().clone();
        self.is_plaintext_by_default
            && (!data_dir::has_node(&data_dir) || data_dir::awaits_peers(&data_dir))
    }

    pub(crate) fn machine(&self) -> MutexGuard<'_, Startup> {
        self.machine.lock()
    }

    /// Passes an input and the current time to the state machine.
    pub(crate) fn input<T>(&self, input: impl FnOnce(&mut Startup, Time) -> T) -> T {
        let result = input(&mut self.machine(), clock::now());
        self.changed.notify_one();
        result
    }

    /// Persists the startup record, and returns true if it is durable. This always writes the
    /// latest record, so an older write can never overwrite a newer one. This function blocks.
    pub(crate) fn store(&self) -> bool {
        let data_dir = self.data_dir.lock();
        let newest = self.machine().record().clone();
        let stored = record::store(&data_dir, &newest);
        stored
            .inspect_err(|why| warn!(%why, "failed to save the member addresses; retrying"))
            .is_ok()
    }
}
