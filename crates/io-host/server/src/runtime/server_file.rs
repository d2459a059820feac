//! Keeps a running node in sync with the `server.N` lines of its `zoo.cfg`
//! (docs/design/apis.md).

use crate::auth::probe::Probe;
use crate::error::ServerError;
use crate::peer::question::query;
use api::zookeeper::wanted_line;
use base::ClusterId;
use config::{ServerConfig, ServerFile};
use futures_util::future::join_all;
use ingress::task;
use model::servers::{Leaving, Reconfiguration, Server, ServerList};
use node::request::MemberChange;
use startup::{QueryOutcome, Question};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use tls::Target;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// How often the file is compared with the membership.
const INTERVAL: Duration = Duration::from_secs(1);

/// A function that reads the `server.N` lines of a `zoo.cfg`, and builds their URLs with the given
/// scheme.
pub(super) type ReadServers = fn(&Path, &str) -> Result<Vec<Server>, String>;

/// Tracks the `zoo.cfg` and compares it with the membership while the node runs.
pub(super) struct FileFollower<'a> {
    config: &'a ServerConfig,
    /// The file's contents, excluding other servers that were removed from the membership during
    /// this run.
    file: ServerFile,
    /// The result of the last read of the file. `repetitions` counts the preceding reads that had
    /// the same result.
    reading: Result<Vec<Server>, String>,
    repetitions: u8,
    /// The server numbers in the last observed membership.
    listed: Vec<u64>,
    /// The text that was last written to the `dynamicConfigFile`. Manual edits to that file are
    /// kept until the membership changes.
    written: String,
    probe: &'a Probe,
    /// The warnings that have been logged, so that none is logged twice.
    warned: BTreeSet<String>,
}

impl<'a> FileFollower<'a> {
    pub(super) fn new(config: &'a ServerConfig, file: &ServerFile, probe: &'a Probe) -> Self {
        Self {
            config,
            file: file.clone(),
            reading: Ok(Vec::new()),
            repetitions: 0,
            listed: Vec::new(),
            written: String::new(),
            probe,
            warned: BTreeSet::new(),
        }
    }

    /// Runs until the node must stop serving, and returns the reason.
    pub(super) async fn run(
        mut self,
        cluster: ClusterId,
        read_servers: ReadServers,
    ) -> ServerError {
        let has_reconfig = self.config.zookeeper.settings.has_reconfig;
        let dynamic = self.config.zookeeper.dynamic_file.as_deref().filter(|_| has_reconfig);
        let mut is_first = true;
        let mut has_own_line = false;
        loop {
            self.read_again(read_servers).await;
            if let Ok(list) = self.probe.servers().await {
                self.forget_removed(&list);
                if let Some(error) = self.find_other_cluster(&list, cluster).await {
                    return error;
                }
                has_own_line = has_own_line || self.take_own_line(&list).await;
                match dynamic {
                    Some(path) => self.rewrite(path, &list),
                    None if is_first => self.compare(&list),
                    None => {}
                }
                is_first = false;
            }
            sleep(INTERVAL).await;
        }
    }

    /// Rereads the file. Changes to the other servers' lines are only adopted once two consecutive
    /// reads agree, because another program may be writing the file.
    async fn read_again(&mut self, read_servers: ReadServers) {
        let Some(path) = self.config.zookeeper.file.clone() else { return };
        let scheme = self.file.written_url.split(':').next().unwrap_or_default().to_owned();
        // Read on a blocking thread, because the file system may hang and this task also handles
        // signals.
        let Some(reading) = task::blocking(move || read_servers(&path, &scheme)).await else {
            return;
        };
        self.repetitions =
            if reading == self.reading { self.repetitions.saturating_add(1) } else { 0 };
        self.reading.clone_from(&reading);
        if self.repetitions != 1 {
            return;
        }
        let own = self.file.own.number;
        match reading {
            Ok(mut lines) if lines.iter().any(|it| it.number == own) => {
                lines.retain(|it| it.number != own);
                self.file.others = lines;
                self.probe
                    .dispatcher
                    .node_view()
                    .starter
                    .input(|it, _| it.on_servers(self.file.all()));
            }
            Ok(_) => warn!("ignoring the modified zoo.cfg: it has no server.{own} line"),
            Err(why) => warn!("ignoring the modified zoo.cfg: {why}"),
        }
    }

    fn forget_removed(&mut self, list: &ServerList) {
        let now: Vec<u64> = list.servers.iter().map(|it| it.number).collect();
        self.file.others.retain(|it| now.contains(&it.number) || !self.listed.contains(&it.number));
        self.listed = now;
    }

    fn warn_once(&mut self, text: String) {
        if !self.warned.contains(&text) {
            warn!("{text}");
            self.warned.insert(text);
        }
    }

    /// Checks whether a server in the file belongs to another cluster. Two clusters whose files
    /// list each other would serve two different trees as one ensemble, so only the majority may
    /// continue.
    async fn find_other_cluster(
        &mut self,
        list: &ServerList,
        cluster: ClusterId,
    ) -> Option<ServerError> {
        let strangers = self.file.strangers(list);
        let own = list.servers.iter().find(|it| it.number == self.file.own.number);
        let own_url = &own.unwrap_or(&self.file.own).peer_url;
        let peer_urls = vec![own_url.clone()];
        let question =
            Question { peer_urls, is_check: true, requests_cluster: true, ..Question::default() };
        let has_other_cluster = async |url: &str| {
            let reply = timeout(
                INTERVAL * 2,
                query(&self.probe.dispatcher.peer_tls, &Target::new(url), &question),
            )
            .await;
            matches!(reply.map(|it| it.outcome), Ok(QueryOutcome::Responded { hello, response }) if response.has_begun && hello.cluster != cluster)
        };
        let requested = strangers.iter().map(|it| has_other_cluster(&it.peer_url));
        let responses = join_all(requested).await;
        let (other, _) = strangers.iter().zip(responses).find(|(_, is_other)| *is_other)?;
        let text = format!(
            "server.{} in this member's zoo.cfg, at {}, belongs to another cluster with a \
             separate data tree",
            other.number,
            other.address()
        );
        // Editing the file must not stop a node that is already serving.
        let is_of_start = self
            .config
            .server_file
            .as_ref()
            .is_some_and(|it| it.others.contains(other) && !it.has_majority_in(list));
        if self.file.has_majority_in(list) || !is_of_start {
            self.warn_once(text);
            return None;
        }
        Some(ServerError::ZooKeeper(format!(
            "{text}\n  \
             try: stop the server whose data is not needed, move its DATADIR/trimaran away, and \
             start both servers\n  \
             or, if that server was removed: delete its line from zoo.cfg"
        )))
    }

    /// Updates this server's entry in the membership to the [`wanted_line`]. Returns true if there
    /// is nothing left to do.
    async fn take_own_line(&mut self, list: &ServerList) -> bool {
        let own = &self.file.own;
        let Some(listed) = list.servers.iter().find(|it| it.number == own.number) else {
            return false;
        };
        let has_reconfig = self.config.zookeeper.settings.has_reconfig;
        let wanted = wanted_line(listed, own, has_reconfig);
        if has_reconfig && wanted == *listed {
            // The file must not undo a later `reconfig`.
            return true;
        }
        if list.is_shrinking || list.arriving.contains(&own.number) {
            // Wait, because the list only shows a new role once the groups have applied it.
            return false;
        }
        if wanted == *listed {
            return true;
        }
        let change = Reconfiguration {
            version: Some(list.version),
            joining: vec![wanted],
            leaving: Leaving::These(Vec::new()),
        };
        match self.probe.change_members(MemberChange::Reconfigure(change)).await {
            Ok(()) => info!("applied the role and client address from zoo.cfg"),
            Err(why) => self.warn_once(format!(
                "failed to apply the role or client address from zoo.cfg; retrying: {}",
                why.text
            )),
        }
        false
    }

    /// Warns about differences between the file and the membership, which the operator may wrongly
    /// expect to have taken effect.
    fn compare(&self, list: &ServerList) {
        let lines = self.file.all();
        for it in &list.servers {
            match lines.iter().find(|line| line.number == it.number) {
                None => warn!(
                    server = it.number,
                    peer_url = it.peer_url,
                    "a member is missing from this member's zoo.cfg, but remains in the \
                     cluster; add it to the file (otherwise this member may bootstrap a \
                     separate cluster if it loses its disk), or remove it with `reconfig` or \
                     `trimaran member remove`"
                ),
                Some(line) if line.is_observer != it.is_observer => warn!(
                    server = it.number,
                    is_observer = it.is_observer,
                    "a member's role differs from this member's zoo.cfg; to change the role, \
                     use `reconfig` if reconfigEnabled is set, or otherwise update that \
                     member's own zoo.cfg and restart it"
                ),
                Some(_) => {}
            }
        }
    }

    /// Rewrites the `dynamicConfigFile`, from which scripts read a server's role.
    fn rewrite(&mut self, path: &Path, list: &ServerList) {
        let Some(text) = self.file.lines_of(list) else { return };
        if text == self.written {
            return;
        }
        let is_current = fs::read_to_string(path).is_ok_and(|it| it == text);
        match if is_current { Ok(()) } else { replace(path, &text) } {
            Ok(()) => self.written = text,
            Err(why) => self.warn_once(format!("failed to update {}: {why}", path.display())),
        }
    }
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let mut new = path.clone().into_os_string();
    new.push(".new");
    let mut file = fs::File::create(&new)?;
    file.set_permissions(fs::metadata(&path)?.permissions())?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}
