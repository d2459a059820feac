//! Persists the agent's state. Each file is replaced atomically.
//!
//! ```text
//! registry, statuses, learned:  "TRIMAGNT" | format u8 | content | CRC-32C u32
//! node-id:                      a UUID, as text
//! cluster:                      the cluster identity, as text
//! ```
//!
//! If a master key is configured, the first three files are encrypted with it (see
//! [`base::cipher::seal_file`]).

use crate::clock::unpredictable;
use agent::{REGISTRY_BYTES_MAX, Registry, SavedStatus};
use agent_config::Config;
use api::consul::{link, node_at};
use base::ClusterIdentity;
use base::checksum::crc32c;
use base::cipher::{MasterKeys, UnsealError, is_sealed, seal_file, unseal_file};
use base::codec::{Codec, Reader};
use consul::{Node, Uuid};
use parking_lot::Mutex;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{error, fmt};
use tracing::warn;

const MAGIC: &[u8] = b"TRIMAGNT\x01";
const REGISTRY: &str = "registry";
const STATUSES: &str = "statuses";
const LEARNED: &str = "learned";
/// The files that may contain secrets.
const SECRET_FILES: [&str; 3] = [REGISTRY, STATUSES, LEARNED];
const NODE_ID: &str = "node-id";
/// The cluster identity has its own file, because 0.1.0 rejects additional fields in [`LEARNED`].
const CLUSTER: &str = "cluster";
const LOCK: &str = "lock";
/// The extension given to a wiped file when it is quarantined.
const WIPED: &str = "emptied";
/// The maximum file size. Check outputs can take up more space than the definitions.
const FILE_BYTES_MAX: u64 = 4 * REGISTRY_BYTES_MAX as u64;

/// An error reading or writing one of the agent's files.
#[derive(Debug)]
pub struct StoreError {
    path: PathBuf,
    why: String,
}

/// The agent's data directory. It is created on the first save.
#[derive(Clone, Debug)]
pub struct Store {
    directory: PathBuf,
    /// Locked while a file is read or written.
    keys: Arc<Mutex<Option<MasterKeys>>>,
}

/// The state that an agent has learned at run time, as opposed to its configuration.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Learned {
    /// The servers of the agent's cluster.
    pub servers: link::Servers,
    /// The identity of that cluster, if it has one.
    pub cluster: Option<ClusterIdentity>,
    /// The configured addresses through which the servers were found. If the configuration has
    /// different addresses, they may belong to another cluster.
    pub join: Vec<String>,
    /// The secret of the default token, if it was set through the API.
    pub default_token: String,
    /// The secret of the agent's own token, if it was set through the API.
    pub agent_token: String,
}

impl Codec for Learned {
    fn put(&self, out: &mut Vec<u8>) {
        self.servers.put(out);
        self.join.put(out);
        self.default_token.put(out);
        self.agent_token.put(out);
    }

    fn take(reader: &mut Reader) -> base::codec::Read<Self> {
        Ok(Self {
            servers: Codec::take(reader)?,
            join: Codec::take(reader)?,
            default_token: Codec::take(reader)?,
            agent_token: Codec::take(reader)?,
            cluster: None,
        })
    }
}

impl Learned {
    /// Returns the part of the state that is persisted under this configuration.
    pub(crate) fn persistent(self, config: &Config) -> Self {
        match config.acl.enable_token_persistence {
            Some(true) => self,
            _ => Self { default_token: String::new(), agent_token: String::new(), ..self },
        }
    }
}

impl fmt::Debug for Learned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Learned").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// The node ID of a standalone agent. It holds a lock that keeps other processes from opening the
/// same directory.
#[derive(Debug)]
pub struct Identity {
    id: Uuid,
    _lock: File,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.why)
    }
}

impl error::Error for StoreError {}

fn failure(path: &Path, why: impl ToString) -> StoreError {
    StoreError { path: path.into(), why: why.to_string() }
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        file => file?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map(|_| Some(bytes)),
    }
}

/// Returns true if a file has been wiped, for example by a tool that frees disk space, or by a disk
/// that preserved only the file's length.
fn is_wiped(bytes: &[u8]) -> bool {
    bytes.trim_ascii().iter().all(|it| *it == 0)
}

fn encode(content: &impl Codec) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    content.put(&mut bytes);
    bytes.extend(crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode<T: Codec>(bytes: &[u8]) -> Option<T> {
    let (fields, checksum) = bytes.split_last_chunk()?;
    let content =
        fields.strip_prefix(MAGIC).filter(|_| crc32c(fields).to_le_bytes() == *checksum)?;
    let mut reader = Reader::new(content.to_vec().into());
    T::take(&mut reader).ok().filter(|_| reader.left() == 0)
}

impl Store {
    /// Opens the store without modifying it, and checks that `keys` can decrypt its files. The
    /// directory does not have to exist.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or requires a different key.
    pub fn open(directory: PathBuf, keys: Option<MasterKeys>) -> Result<Self, StoreError> {
        let store = Self { directory, keys: Arc::new(Mutex::new(keys)) };
        for name in SECRET_FILES {
            store.load(name)?;
        }
        Ok(store)
    }

    /// Checks that an agent could start from the saved state, without modifying it.
    ///
    /// # Errors
    /// Returns an error if a file is damaged.
    pub fn check(&self) -> Result<(), StoreError> {
        self.load_registry()?;
        self.load_learned().map(drop)
    }

    /// Deletes the files of a stopped agent, and its directory if it is then empty.
    ///
    /// # Errors
    /// Returns an error if a file cannot be deleted.
    pub fn delete(directory: &Path) -> io::Result<()> {
        for name in SECRET_FILES.into_iter().chain([NODE_ID, CLUSTER, LOCK]) {
            let path = directory.join(name);
            let files = [path.with_extension("new"), path.with_extension(WIPED), path];
            files.iter().filter(|it| it.is_file()).try_for_each(fs::remove_file)?;
        }
        _ = fs::remove_dir(directory);
        Ok(())
    }

    /// Re-encrypts all files with the current key in `new`, and uses that key for future writes.
    /// This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be replaced. Each file is then encrypted with either the
    /// old key or the new one.
    pub fn seal_under(&self, new: &MasterKeys) -> Result<(), StoreError> {
        let mut keys = self.keys.lock();
        let mut former =
            keys.take().map(|old| [vec![old.current], old.former].concat()).unwrap_or_default();
        former.retain(|it| *it != new.current);
        let keys = keys.insert(MasterKeys { current: new.current.clone(), former });
        for name in SECRET_FILES {
            let path = self.directory.join(name);
            // Remove any temporary file left behind by a crash.
            _ = fs::remove_file(path.with_extension("new"));
            let Some(bytes) = read(&path).map_err(|why| failure(&path, why))? else { continue };
            let plain = match unseal_file(Some(keys), name, &bytes) {
                _ if is_wiped(&bytes) => continue,
                _ if !is_sealed(&bytes) => bytes,
                Ok(old) if old.key != keys.current => old.plain,
                // The file already uses the current key, or is damaged.
                _ => continue,
            };
            self.replace(name, &seal_file(&keys.current, name, &plain), true)?;
        }
        keys.former.clear();
        Ok(())
    }

    /// Quarantines wiped files, which contain nothing that an operator could recover. [`NODE_ID`]
    /// is excluded, because a new ID would turn the agent into a different host.
    pub(crate) fn quarantine_wiped_files(&self) {
        for (name, lost) in [
            (REGISTRY, "the services and checks registered through the API"),
            (STATUSES, "the last known check statuses"),
            (LEARNED, "the known servers and the tokens set through the API"),
            (CLUSTER, "the cluster identity, which will be fetched from the servers again"),
        ] {
            let path = self.directory.join(name);
            if matches!(read(&path), Ok(Some(bytes)) if is_wiped(&bytes)) {
                warn!(file = %path.display(), lost, "agent state file is empty or zeroed; starting without it");
                // Even if the rename fails, the file is treated as missing.
                _ = fs::rename(&path, path.with_extension(WIPED));
            }
        }
    }

    /// Returns the plaintext of a file, or `None` if it is missing or wiped. A damaged file yields
    /// bytes that fail to decode.
    fn load(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let keys = self.keys.lock();
        let path = self.directory.join(name);
        match read(&path).map_err(|why| failure(&path, why))? {
            Some(bytes) if is_sealed(&bytes) => match unseal_file(keys.as_ref(), name, &bytes) {
                Ok(opened) => Ok(Some(opened.plain)),
                Err(UnsealError::Damaged | UnsealError::Forged) => Ok(Some(Vec::new())),
                Err(why) => Err(failure(&path, why)),
            },
            other => Ok(other.filter(|it| !is_wiped(it))),
        }
    }

    fn save(&self, name: &str, content: &impl Codec, is_durable: bool) -> Result<(), StoreError> {
        match (&*self.keys.lock(), encode(content)) {
            (Some(keys), plain) => {
                self.replace(name, &seal_file(&keys.current, name, &plain), is_durable)
            }
            (None, plain) => self.replace(name, &plain, is_durable),
        }
    }

    /// Decodes a file, if it exists. `hint` tells the operator how to recover the contents of a
    /// damaged file.
    fn decoded<T: Codec>(&self, name: &str, hint: &str) -> Result<Option<T>, StoreError> {
        let Some(bytes) = self.load(name)? else { return Ok(None) };
        let why = "the file is damaged or was written by an incompatible version";
        let advice =
            format!("{why}\n  try: remove the file, then {hint} that are not in the configuration");
        decode(&bytes).map(Some).ok_or_else(|| failure(&self.directory.join(name), advice))
    }

    pub(crate) fn load_registry(&self) -> Result<Registry, StoreError> {
        Ok(self.decoded(REGISTRY, "re-register the services and checks")?.unwrap_or_default())
    }

    /// Saves the registry. The file contains token secrets, so it is readable only by its owner.
    pub(crate) fn save_registry(&self, registry: &Registry) -> Result<(), StoreError> {
        self.save(REGISTRY, registry, true)
    }

    /// Loads the saved statuses. If they are unavailable, all checks start with their initial
    /// status.
    pub(crate) fn load_statuses(&self) -> Vec<SavedStatus> {
        self.load(STATUSES).ok().flatten().and_then(|it| decode(&it)).unwrap_or_default()
    }

    /// Saves the statuses. If that fails, the old file is removed, so that outdated statuses are
    /// not restored.
    pub(crate) fn save_statuses(&self, statuses: Vec<SavedStatus>) -> Result<(), StoreError> {
        let saved = self.save(STATUSES, &statuses, false);
        saved.inspect_err(|_| _ = fs::remove_file(self.directory.join(STATUSES)))
    }

    pub(crate) fn load_learned(&self) -> Result<Learned, StoreError> {
        let Some(learned) = self.decoded(LEARNED, "set any tokens")? else {
            return Ok(Learned::default());
        };
        let text = read(&self.directory.join(CLUSTER)).ok().flatten().unwrap_or_default();
        Ok(Learned { cluster: ClusterIdentity::parse(&text), ..learned })
    }

    pub(crate) fn save_learned(&self, learned: &Learned) -> Result<(), StoreError> {
        match learned.cluster {
            Some(identity) => self.replace(CLUSTER, identity.to_string().as_bytes(), true)?,
            None => _ = fs::remove_file(self.directory.join(CLUSTER)),
        }
        self.save(LEARNED, learned, true)
    }

    fn create(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)
    }

    fn replace(&self, name: &str, bytes: &[u8], is_durable: bool) -> Result<(), StoreError> {
        let path = self.directory.join(name);
        let new = path.with_extension("new");
        let sync = |file: File| if is_durable { file.sync_all() } else { Ok(()) };
        let write = || {
            if !self.directory.is_dir() {
                self.create()?;
                File::open(self.directory.join(".."))?.sync_all()?;
            }
            let mut options = OpenOptions::new();
            let mut file =
                options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(bytes)?;
            sync(file)?;
            fs::rename(&new, &path)?;
            sync(File::open(&self.directory)?)
        };
        write().map_err(|why| {
            _ = fs::remove_file(&new);
            failure(&path, why)
        })
    }
}

impl Identity {
    /// Locks `directory`, and reads the node ID from it or generates a new one. `given` overrides
    /// the stored ID.
    ///
    /// # Errors
    /// Returns an error if another agent is using the directory, or if it cannot be read or
    /// written.
    pub fn open(directory: &Path, given: Option<&str>) -> Result<Self, StoreError> {
        let store = Store { directory: directory.into(), keys: Arc::default() };
        store.create().map_err(|why| failure(directory, why))?;
        let lock = File::create(directory.join(LOCK)).map_err(|why| failure(directory, why))?;
        lock.try_lock().map_err(|why| match why {
            fs::TryLockError::WouldBlock => {
                failure(directory, "another agent is using this directory")
            }
            fs::TryLockError::Error(why) => failure(directory, why),
        })?;
        if let Some(id) = Self::find(directory, given)? {
            return Ok(Self { id, _lock: lock });
        }
        let id = Uuid(unpredictable());
        store.replace(NODE_ID, id.to_string().as_bytes(), true)?;
        Ok(Self { id, _lock: lock })
    }

    /// Returns the ID that [`Self::open`] would use, or `None` if it would generate a new one.
    /// Nothing is modified.
    ///
    /// # Errors
    /// Returns an error if the ID file is damaged.
    pub fn find(directory: &Path, given: Option<&str>) -> Result<Option<Uuid>, StoreError> {
        if let Some(id) = given.and_then(Uuid::parse) {
            return Ok(Some(id));
        }
        let path = directory.join(NODE_ID);
        let Some(text) = read(&path).map_err(|why| failure(&path, why))? else { return Ok(None) };
        let id = Uuid::parse(String::from_utf8_lossy(&text).trim());
        id.map(Some).ok_or_else(|| failure(&path, "expected a UUID\n  try: remove the file"))
    }

    /// Returns a node with this ID and the given name and address.
    #[must_use]
    pub fn node(&self, name: &str, address: IpAddr) -> Node {
        Node { id: self.id.to_string(), ..node_at(name, &address.to_string()) }
    }
}
