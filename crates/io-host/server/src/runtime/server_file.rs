//! Keeps a running node and the `server.N` lines of its `zoo.cfg` in agreement (docs/decisions/0077-server-list.md).

use crate::auth::probe::Probe;
use crate::error::ServerError;
use crate::peer::question::ask;
use api::zookeeper::wanted_line;
use base::ClusterId;
use config::{ServerConfig, ServerFile};
use futures_util::future::join_all;
use ingress::task;
use model::servers::{Leaving, Reconfiguration, Server, ServerList};
use node::request::MemberChange;
use startup::{AskOutcome, Question};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use tls::Target;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// How often the file is compared with the members.
const INTERVAL: Duration = Duration::from_secs(1);

/// Reads the `server.N` lines of a `zoo.cfg`, and gives their URLs this scheme.
pub(super) type ReadServers = fn(&Path, &str) -> Result<Vec<Server>, String>;

/// The comparisons of one run of a node.
pub(super) struct FileFollower<'a> {
    config: &'a ServerConfig,
    /// Without the other servers that have been in the list during this run, and have left it.
    file: ServerFile,
    /// What the last reading of the file has found, and how many before it have found the same.
    reading: Result<Vec<Server>, String>,
    repetitions: u8,
    /// The numbers in the last list.
    listed: Vec<u64>,
    /// What the `dynamicConfigFile` was last given. An edit by hand stays until the list changes.
    written: String,
    probe: &'a Probe,
    /// What was warned of, so that nothing is logged twice.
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

    /// Runs for as long as the node of this cluster may serve.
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

    /// Takes the other servers' lines once two readings in a row agree, because a program may be writing the file.
    async fn read_again(&mut self, read_servers: ReadServers) {
        let Some(path) = self.config.zookeeper.file.clone() else { return };
        let scheme = self.file.written_url.split(':').next().unwrap_or_default().to_owned();
        // This task also handles the signals, and a file system may hang.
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
            Ok(_) => warn!("ignored the changed zoo.cfg: it lacks server.{own}"),
            Err(why) => warn!("ignored the changed zoo.cfg: {why}"),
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

    /// Two clusters whose files name each other would serve two trees as one ensemble. Only a majority may go on.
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
            Question { peer_urls, is_check: true, asks_for_cluster: true, ..Question::default() };
        let has_other_cluster = async |url: &str| {
            let reply = timeout(
                INTERVAL * 2,
                ask(&self.probe.dispatcher.peer_tls, &Target::new(url), &question),
            )
            .await;
            matches!(reply.map(|it| it.outcome), Ok(AskOutcome::Answered { hello, answer }) if answer.has_begun && hello.cluster != cluster)
        };
        let asked = strangers.iter().map(|it| has_other_cluster(&it.peer_url));
        let answers = join_all(asked).await;
        let (other, _) = strangers.iter().zip(answers).find(|(_, is_other)| *is_other)?;
        let text = format!(
            "server.{} of this node's zoo.cfg, at {}, belongs to another cluster, which has its own tree",
            other.number,
            other.address()
        );
        // An edit must not end a node that serves.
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
            "{text}\n  try: stop the server whose tree is not needed, move its DATADIR/trimaran away, and start both\n  \
             or, if that server was removed: delete its line"
        )))
    }

    /// Puts the [`wanted_line`] into the list. Returns whether nothing is left to do.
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
            // The list shows a new role only when the groups have followed.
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
            Ok(()) => info!("took the role and the client address that zoo.cfg names"),
            Err(why) => self.warn_once(format!(
                "cannot take the role or the client address that zoo.cfg names yet; retrying: {}",
                why.text
            )),
        }
        false
    }

    /// Names what the file's author may think has changed.
    fn compare(&self, list: &ServerList) {
        let lines = self.file.all();
        for it in &list.servers {
            match lines.iter().find(|line| line.number == it.number) {
                None => warn!(
                    server = it.number,
                    peer_url = it.peer_url,
                    "a member is not in this node's zoo.cfg, and stays a member. Add its line, or this node may found a cluster \
                     of its own after the loss of its disk; or remove the member with `reconfig` or `trimaran member remove`"
                ),
                Some(line) if line.is_observer != it.is_observer => warn!(
                    server = it.number,
                    is_observer = it.is_observer,
                    "a member has another role than in this node's zoo.cfg. With reconfigEnabled only `reconfig` changes that, \
                     and otherwise a restart with its own file"
                ),
                Some(_) => {}
            }
        }
    }

    /// Scripts read a server's role from its `dynamicConfigFile`.
    fn rewrite(&mut self, path: &Path, list: &ServerList) {
        let Some(text) = self.file.lines_of(list) else { return };
        if text == self.written {
            return;
        }
        let is_current = fs::read_to_string(path).is_ok_and(|it| it == text);
        match if is_current { Ok(()) } else { replace(path, &text) } {
            Ok(()) => self.written = text,
            Err(why) => self.warn_once(format!("cannot update {}: {why}", path.display())),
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
