//! Tests ZooKeeper-style membership changes, through configuration files and through `reconfig`.

use crate::harness::zookeeper::{Client, NO_AUTH, string, word};
use crate::harness::{Running, directory, port, run, wait_until};
use crate::startup::hints::find_command;
use crate::tls::logged;
use std::collections::BTreeMap;
use std::path::PathBuf;

const BAD_ARGUMENTS: i32 = -8;
const BAD_VERSION: i32 = -103;
/// Enables `reconfig` for the user `super:test`.
pub(crate) const RECONFIG: &str = "reconfigEnabled=true\nDigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

/// The ports of one server.
#[derive(Clone, Copy)]
struct Ports {
    quorum: u16,
    client: u16,
    etcd: u16,
}

struct Ensemble {
    home: PathBuf,
    ports: BTreeMap<usize, Ports>,
    running: BTreeMap<usize, Running>,
}

impl Ensemble {
    fn new(name: &str, numbers: &[usize]) -> Self {
        let ports = numbers
            .iter()
            .map(|number| (*number, Ports { quorum: port(), client: port(), etcd: port() }));
        Self { home: directory(name), ports: ports.collect(), running: BTreeMap::new() }
    }

    fn line(&self, number: usize) -> String {
        let Ports { quorum, client, .. } = self.ports[&number];
        format!("server.{number}=127.0.0.1:{quorum}:3888:participant;127.0.0.1:{client}\n")
    }

    fn lines(&self, numbers: &[usize]) -> String {
        numbers.iter().map(|number| self.line(*number)).collect()
    }

    fn endpoint(&self, number: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[&number].etcd)
    }

    fn dir(&self, number: usize) -> PathBuf {
        self.home.join(number.to_string())
    }

    /// Starts or restarts a server with these lines in its configuration file.
    fn start(&mut self, number: usize, lines: &str) {
        self.running.remove(&number);
        let lines = format!("4lw.commands.whitelist=*\n{lines}");
        let flags = ["--insecure", "--listen-client-urls", &self.endpoint(number)];
        let node = crate::zoo_cfg::start(&self.dir(number), number, &lines, &flags);
        self.running.insert(number, node);
    }

    /// Replaces the `server.N` lines in the configuration file of a running server.
    fn edit(&self, number: usize, lines: &str) {
        let file = self.dir(number).join("zoo.cfg");
        let old = std::fs::read_to_string(&file).expect("read file");
        let (settings, _) = old.split_once("\nserver.").expect("a line");
        std::fs::write(file, format!("{settings}\n{lines}")).expect("a file");
    }

    /// Waits until the server passes the `ruok` probe that common Helm charts use.
    fn wait_for_imok(&self, number: usize) {
        wait_until(&format!("server.{number} responds to ruok"), || {
            word(self.ports[&number].client, "ruok").is_ok_and(|it| it == "imok")
        });
    }

    fn empty(&mut self, number: usize) {
        self.running.remove(&number);
        std::fs::remove_dir_all(self.dir(number)).expect("remove directory");
    }

    fn client(&self, number: usize) -> Client {
        Client::connect(self.ports[&number].client, 0, None)
    }

    fn administrator(&self, number: usize) -> Client {
        let mut client = self.client(number);
        client.call(100, &[&[0; 4], &string("digest"), &string("super:test")]).expect("a login");
        client
    }

    /// Waits until a server returns `expected` for a znode, ignoring the configuration version.
    fn wait_for(&self, number: usize, path: &str, expected: &str) {
        wait_until(&format!("server.{number} has {expected:?} in {path}"), || {
            self.client(number)
                .text(path)
                .is_ok_and(|it| it.split("version=").next() == Some(expected))
        });
    }

    fn wait_for_mode(&self, number: usize, mode: &str) {
        wait_until(&format!("server.{number} is {mode}"), || {
            word(self.ports[&number].client, "srvr")
                .is_ok_and(|it| it.contains(&format!("Mode: {mode}\n")))
        });
    }

    /// Waits until every group can tolerate a member failure. `mntr` only covers the ZooKeeper
    /// keyspace, and the other groups may gain their voters slightly later.
    fn wait_until_a_loss_is_tolerated(&self, number: usize) {
        wait_until("every group can tolerate a failure", || {
            let status = run(&["--endpoints", &self.endpoint(number), "status"]);
            status.out.starts_with("healthy: can tolerate 1 member failure")
        });
    }

    /// Runs `reconfig` with the real ZooKeeper CLI.
    fn zk_cli_reconfig(&self, at: usize, arguments: &str) {
        let script = self.home.join("script");
        let lines = format!("addauth digest super:test\nreconfig {}\nquit\n", arguments.trim());
        std::fs::write(&script, lines).expect("a file");
        let mut tool = std::process::Command::new("zkCli.sh");
        tool.stdin(std::fs::File::open(script).expect("open file"));
        let said = crate::harness::output(
            tool,
            &["-server", &format!("127.0.0.1:{}", self.ports[&at].client)],
        );
        assert!(said.out.contains("Committed new configuration"), "{said:?}");
    }

    fn wait_for_synced_followers(&self, count: usize) {
        let line = format!("zk_synced_followers\t{count}\n");
        let mut ports = self.running.keys().map(|number| self.ports[number].client).cycle();
        wait_until(&line, || {
            word(ports.next().expect("a server"), "mntr").is_ok_and(|it| it.contains(&line))
        });
    }
}

/// Sends a `reconfig` request and returns the new configuration.
pub(crate) fn reconfig(
    client: &mut Client,
    lists: [Option<&str>; 3],
    version: i64,
) -> Result<String, i32> {
    let lists = lists.map(|it| it.map_or(vec![0xff; 4], string)).concat();
    let reply = client.call(16, &[&lists, &version.to_be_bytes()])?;
    Ok(String::from_utf8(reply[4..reply.len() - 68].to_vec()).expect("valid text"))
}

fn version_of(config: &str) -> i64 {
    i64::from_str_radix(config.split("version=").nth(1).expect("a version"), 16).expect("a number")
}

/// Regression test: the new servers bootstrapped a separate cluster.
#[test]
#[ignore = "long"]
fn a_standalone_server_grows_when_lines_are_added_and_ignores_a_stale_file() {
    let mut ensemble = Ensemble::new("ensemble-files", &[1, 5, 9]);
    let port = ensemble.ports[&1].client;
    let alone = format!("clientPort={port}\nserver.1=127.0.0.1:{}:1\n", crate::harness::port());
    ensemble.start(1, &alone);
    ensemble.client(1).set("/kept", "old").expect("a write");
    let all = ensemble.lines(&[1, 5, 9]);
    [5, 9].into_iter().for_each(|number| ensemble.start(number, &all));
    ensemble.wait_for_imok(9);
    ensemble.start(1, &all);
    ensemble.wait_for_synced_followers(2);
    ensemble.wait_until_a_loss_is_tolerated(1);
    ensemble.running.remove(&1);
    ensemble.wait_for(5, "/kept", "old");

    let stale = ensemble.lines(&[1]);
    ensemble.start(1, &stale);
    logged(&ensemble.dir(1).join("log"), "remains in the cluster");
    ensemble.wait_until_a_loss_is_tolerated(1);
    // If the wiped server bootstrapped from its file, it would derive different IDs from those of
    // the cluster.
    ensemble.empty(9);
    ensemble.start(9, &all);
    ensemble.wait_for(9, "/kept", "old");
    ensemble.wait_for_synced_followers(2);
}

/// Scales from one server to three and then five, like a StatefulSet. Each new pod must pass its
/// probe before the next one starts, and the existing pods get the longer server list last.
fn grow_as_a_stateful_set(name: &str, own_host: &str, update: fn(&mut Ensemble, usize, &str)) {
    let numbers = [1, 2, 3, 4, 5];
    let mut ensemble = Ensemble::new(name, &numbers);
    let file_of = |number: usize, lines: &str| {
        lines.replace(&format!("server.{number}=127.0.0.1"), &format!("server.{number}={own_host}"))
    };
    ensemble.start(1, &file_of(1, &ensemble.line(1)));
    ensemble.client(1).set("/kept", "old").expect("a write");
    for old in [1, 3] {
        let lines = ensemble.lines(&numbers[..old + 2]);
        for new in [old + 1, old + 2] {
            ensemble.start(new, &file_of(new, &lines));
            logged(&ensemble.dir(new).join("log"), "add its line");
            ensemble.wait_for_imok(new);
        }
        let members = run(&["--endpoints", &ensemble.endpoint(1), "ctl", "member", "list"]).ok();
        assert_eq!(members.lines().count(), old, "{members}");
        for number in (1..=old).rev() {
            update(&mut ensemble, number, &file_of(number, &lines));
            ensemble.wait_for_imok(number);
        }
        ensemble.wait_for(old + 2, "/kept", "old");
        ensemble.wait_for(old + 2, "/zookeeper/config", &lines);
        ensemble.wait_for_synced_followers(old + 1);
    }
}

#[test]
#[ignore = "long"]
fn a_stateful_set_grows_by_restarts() {
    grow_as_a_stateful_set("ensemble-restarts", "127.0.0.1", Ensemble::start);
}

#[test]
#[ignore = "long"]
fn a_stateful_set_with_wildcard_addresses_grows_by_config_file_changes() {
    grow_as_a_stateful_set("ensemble-edits", "0.0.0.0", |it, number, lines| it.edit(number, lines));
}

#[test]
#[ignore = "long"]
fn an_invalid_config_file_admits_no_server() {
    let mut ensemble = Ensemble::new("ensemble-broken", &[1, 2]);
    let first = ensemble.line(1);
    let all = ensemble.lines(&[1, 2]);
    ensemble.start(1, &first);
    ensemble.wait_for_mode(1, "standalone");
    for (lines, why) in [
        (ensemble.line(2), "it has no server.1"),
        (format!("{all}server.3=a"), "expected server.N"),
    ] {
        ensemble.edit(1, &lines);
        logged(&ensemble.dir(1).join("log"), why);
        ensemble.start(2, &all);
        logged(&ensemble.dir(2).join("log"), "is waiting to be admitted");
        ensemble.wait_for(1, "/zookeeper/config", &first);
    }
    ensemble.edit(1, &all);
    ensemble.wait_for_synced_followers(1);
}

/// The operator's startup script adds a pod as an observer and writes the response to the dynamic
/// configuration file. Its readiness probe then removes the pod and adds it back as a participant.
#[test]
#[ignore = "long"]
fn an_ensemble_grows_with_the_steps_of_the_pravega_operator() {
    let mut ensemble = Ensemble::new("ensemble-pravega", &[1, 2, 3]);
    std::fs::create_dir_all(&ensemble.home).unwrap();
    let start = |ensemble: &mut Ensemble, number: usize, lines: &str| {
        let file = ensemble.home.join(format!("{number}.dynamic"));
        std::fs::write(&file, lines).unwrap();
        ensemble.start(
            number,
            &format!("{RECONFIG}standaloneEnabled=false\ndynamicConfigFile={}\n", file.display()),
        );
        ensemble.wait_for_imok(number);
        file
    };
    let first = ensemble.line(1);
    start(&mut ensemble, 1, &first);
    let mut client = ensemble.administrator(1);
    client.set("/kept", "old").unwrap();
    for number in [2, 3] {
        let line = ensemble.line(number);
        let observer = line.replace("participant", "observer");
        let lines = reconfig(&mut client, [Some(&observer), None, None], -1).unwrap();
        let file = start(&mut ensemble, number, &lines);
        reconfig(&mut client, [None, Some(&number.to_string()), None], -1).unwrap();
        reconfig(&mut client, [Some(&line), None, None], -1).unwrap();
        wait_until("the probe finds a participant", || {
            std::fs::read_to_string(&file).unwrap().contains(&line)
        });
        ensemble.wait_for(number, "/kept", "old");
        client = ensemble.administrator(1);
    }
    ensemble.wait_for_synced_followers(2);
}

/// Container images use 0.0.0.0 as each server's own address.
#[test]
#[ignore = "long"]
fn servers_with_wildcard_addresses_and_an_observer_bootstrap_one_ensemble() {
    let mut ensemble = Ensemble::new("ensemble-wildcards", &[1, 2, 3]);
    let lines = ensemble.lines(&[1, 2]) + &ensemble.line(3).replace("participant", "observer");
    for number in [3, 2, 1] {
        let dynamic = ensemble.home.join(format!("{number}.dynamic"));
        let own = lines
            .replace(&format!("server.{number}=127.0.0.1"), &format!("server.{number}=0.0.0.0"));
        std::fs::create_dir_all(&ensemble.home).expect("a directory");
        std::fs::write(&dynamic, own + "version=100000000\n").expect("a file");
        ensemble.start(number, &format!("dynamicConfigFile={}\n", dynamic.display()));
    }
    ensemble.wait_for(3, "/zookeeper/config", &lines);
    ensemble.wait_for_synced_followers(1);
}

/// Regression test: the first server list was kept forever, even though no cluster had been
/// bootstrapped with it.
#[test]
fn a_config_file_can_be_corrected_until_the_ensemble_bootstraps() {
    let mut ensemble = Ensemble::new("ensemble-corrected", &[1, 2, 3]);
    let wrong = ensemble.lines(&[1, 3]);
    ensemble.start(1, &wrong);
    logged(&ensemble.dir(1).join("log"), "opened the data directory");
    let right = ensemble.lines(&[1, 2]);
    [1, 2].into_iter().for_each(|number| ensemble.start(number, &right));
    ensemble.wait_for(1, "/zookeeper/config", &right);
}

#[test]
#[ignore = "long"]
fn reconfig_adds_and_removes_servers_and_checks_version_and_permissions() {
    let mut ensemble = Ensemble::new("ensemble-reconfig", &[1, 2, 3]);
    let first = ensemble.lines(&[1, 2]);
    [1, 2].into_iter().for_each(|number| ensemble.start(number, &format!("{RECONFIG}{first}")));
    ensemble.wait_for(1, "/zookeeper/config", &first);
    let all = ensemble.lines(&[1, 2, 3]);
    ensemble.start(3, &format!("{RECONFIG}{all}"));
    logged(&ensemble.dir(3).join("log"), "is waiting to be admitted");
    ensemble.client(1).set("/kept", "old").expect("a write");
    let third = ensemble.line(3);
    let add = [Some(third.as_str()), None, None];
    assert_eq!(reconfig(&mut ensemble.client(1), add, -1), Err(NO_AUTH));
    let mut client = ensemble.administrator(1);
    let version = version_of(&client.text("/zookeeper/config").expect("valid text"));
    assert_eq!(reconfig(&mut client, add, version + 1), Err(BAD_VERSION));
    assert_eq!(reconfig(&mut client, [Some("server.4=a:1"), None, None], -1), Err(BAD_ARGUMENTS));
    assert_eq!(reconfig(&mut client, [None, Some("1,2"), None], -1), Err(BAD_ARGUMENTS));
    let config = reconfig(&mut client, add, version).expect("add server");
    assert!(config.starts_with(&all) && version_of(&config) > version, "{config}");

    let members = run(&["--endpoints", &ensemble.endpoint(1), "ctl", "member", "list"]).ok();
    assert!(members.contains("zk3"), "reconfig should wait until the server is running: {members}");
    let mut client = ensemble.administrator(3);
    let config = reconfig(&mut client, [None, None, Some(&third)], version_of(&config))
        .expect("remove two servers");
    [1, 2].into_iter().for_each(|number| ensemble.empty(number));
    assert!(config.starts_with(&format!("{third}version=")), "{config}");
    client.set("/kept", "new").expect("write without other servers");

    ensemble.start(1, &all);
    logged(&ensemble.dir(1).join("log"), "was removed");
    reconfig(&mut client, [Some(&ensemble.line(1)), None, None], -1).expect("add server again");
    ensemble.wait_for(1, "/kept", "new");
    ensemble.wait_for_synced_followers(1);
}

#[test]
#[ignore = "long"]
fn a_server_replies_to_the_reconfig_that_removes_it() {
    let mut ensemble = Ensemble::new("ensemble-own-removal", &[1, 2, 3]);
    let all = format!("{RECONFIG}{}", ensemble.lines(&[1, 2, 3]));
    [1, 2, 3].into_iter().for_each(|number| ensemble.start(number, &all));
    ensemble.client(1).set("/kept", "old").expect("a write");
    ensemble.wait_until_a_loss_is_tolerated(1);
    let config = reconfig(&mut ensemble.administrator(3), [None, Some("3"), None], -1)
        .expect("remove the client's own server");
    ensemble.running.remove(&3);
    assert!(config.starts_with(&format!("{}version=", ensemble.lines(&[1, 2]))), "{config}");
    wait_until("the remaining servers have the same configuration", || {
        ensemble.client(1).text("/zookeeper/config").is_ok_and(|it| it == config)
    });
}

/// Regression test: a role change was ignored, and an observer reported itself as a follower.
#[test]
#[ignore = "long"]
fn a_server_takes_the_role_in_its_own_file() {
    let mut ensemble = Ensemble::new("ensemble-roles", &[1, 2, 3]);
    let with_observer =
        ensemble.lines(&[1, 2]) + &ensemble.line(3).replace("participant", "observer");
    [1, 2, 3].into_iter().for_each(|number| ensemble.start(number, &with_observer));
    ensemble.wait_for_mode(3, "observer");
    let all = ensemble.lines(&[1, 2, 3]);
    ensemble.start(3, &all);
    ensemble.wait_for(1, "/zookeeper/config", &all);
    ensemble.wait_for_synced_followers(2);
    // Changing the role in another server's file has no effect.
    ensemble.start(2, &with_observer);
    logged(&ensemble.dir(2).join("log"), "role differs");
    ensemble.start(3, &with_observer);
    ensemble.wait_for_mode(3, "observer");
}

/// Regression test: both servers were leaders, with identical configuration files but different
/// trees.
#[test]
#[ignore = "long"]
fn a_formerly_standalone_server_exits_when_its_file_lists_another_cluster() {
    let mut ensemble = Ensemble::new("ensemble-split", &[1, 2, 3]);
    for (number, lines) in [(1, [1, 2].as_slice()), (2, &[1, 2]), (3, &[3])] {
        ensemble.start(number, &ensemble.lines(lines));
    }
    ensemble.wait_for_mode(3, "standalone");
    ensemble.wait_for_synced_followers(1);
    let all = ensemble.lines(&[1, 2, 3]);
    ensemble.start(1, &all);
    logged(&ensemble.dir(1).join("log"), "belongs to another cluster");
    ensemble.start(3, &all);
    assert_eq!(ensemble.running.get_mut(&3).unwrap().wait(), Some(1));
    logged(&ensemble.dir(3).join("log"), "belongs to another cluster");
    ensemble.wait_for_synced_followers(1);
}

/// A Kubernetes operator's readiness probe reads the server's role from the dynamic file.
///
/// Regression test: the file was stale, so the probe mistook a voter for an observer and removed
/// it.
#[test]
#[ignore = "long"]
fn reconfig_rewrites_the_dynamic_files() {
    let mut ensemble = Ensemble::new("ensemble-dynamic", &[1, 2, 3]);
    let lines = ensemble.line(1) + &ensemble.line(2).replace("participant", "observer");
    std::fs::create_dir_all(&ensemble.home).unwrap();
    let files = [1, 2].map(|number| ensemble.home.join(format!("{number}.dynamic")));
    // Each file keeps its own wildcard address, and the line for a server that has not started yet.
    let late = ensemble.line(3).replace("participant", "observer");
    let file_of = |number: usize, lines: &str| {
        lines.replace(&format!("server.{number}=127.0.0.1"), &format!("server.{number}=0.0.0.0"))
            + &late
    };
    for (number, file) in (1..).zip(&files) {
        let content = if number == 1 { lines.clone() + &late } else { file_of(number, &lines) };
        std::fs::write(file, content).unwrap();
        ensemble.start(number, &format!("{RECONFIG}dynamicConfigFile={}\n", file.display()));
    }
    ensemble.wait_for(2, "/zookeeper/config", &lines);
    let line = ensemble.line(2);
    reconfig(&mut ensemble.administrator(1), [Some(line.trim()), None, None], -1).unwrap();
    let lines = ensemble.lines(&[1, 2]);
    let read = |file: &PathBuf| std::fs::read_to_string(file).unwrap();
    wait_until("the files have the new role", || {
        files.each_ref().map(read) == [lines.clone() + &late, file_of(2, &lines)]
    });
    reconfig(&mut ensemble.administrator(1), [None, Some("2"), None], -1).unwrap();
    wait_until("the removed server is no longer listed", || {
        read(&files[0]) == ensemble.line(1) + &late
    });
}

/// Regression test: the server was listed as a member but exited on every start. The Pravega
/// operator performs these steps for each pod.
#[test]
#[ignore = "needs zkCli.sh"]
fn a_removed_observer_added_back_as_a_participant_rejoins_automatically() {
    let mut ensemble = Ensemble::new("ensemble-readded", &[1, 2, 3]);
    let lines = ensemble.lines(&[1, 2]) + &ensemble.line(3).replace("participant", "observer");
    [1, 2].into_iter().for_each(|number| ensemble.start(number, &format!("{RECONFIG}{lines}")));
    let own = lines.replace("server.3=127.0.0.1", "server.3=0.0.0.0");
    ensemble.start(3, &format!("{RECONFIG}{own}"));
    ensemble.wait_for(3, "/zookeeper/config", &lines);
    ensemble.zk_cli_reconfig(1, "-remove 3");
    ensemble.zk_cli_reconfig(1, &format!("-add {}", ensemble.line(3)));
    ensemble.wait_for_synced_followers(2);
    ensemble.wait_until_a_loss_is_tolerated(1);
    ensemble.running.remove(&1);
    wait_until("the other two servers accept writes", || {
        ensemble.client(3).set("/kept", "new").is_ok()
    });
}

#[test]
#[ignore = "long"]
fn only_reconfig_readmits_a_removed_server_even_if_it_restarted_or_missed_its_removal() {
    let mut ensemble = Ensemble::new("ensemble-returns", &[1, 2, 3]);
    let all = format!("{RECONFIG}{}", ensemble.lines(&[1, 2, 3]));
    [1, 2, 3].into_iter().for_each(|number| ensemble.start(number, &all));
    ensemble.client(1).set("/kept", "old").expect("a write");
    ensemble.wait_until_a_loss_is_tolerated(1);
    let change = |ensemble: &Ensemble, add: Option<&str>, remove: Option<&str>| {
        reconfig(&mut ensemble.administrator(1), [add, remove, None], -1).expect("reconfig");
    };
    let third = ensemble.line(3);
    let log = ensemble.dir(3).join("log");
    change(&ensemble, None, Some("3"));
    logged(&log, "is waiting to be added again");
    // All configuration files are now stale. A new server would bootstrap its own cluster from the
    // last one.
    ensemble.start(2, &all);
    for lines in [&all, &third] {
        ensemble.start(3, lines);
        logged(&log, "no member has the peer URL");
    }
    ensemble.wait_for(2, "/zookeeper/config", &ensemble.lines(&[1, 2]));
    change(&ensemble, Some(&third), None);
    ensemble.wait_for(3, "/kept", "old");
    ensemble.wait_until_a_loss_is_tolerated(1);

    ensemble.running.remove(&3);
    wait_until("the other two servers accept writes", || {
        ensemble.client(1).set("/kept", "new").is_ok()
    });
    change(&ensemble, None, Some("3"));
    change(&ensemble, Some(&third.replace("participant", "observer")), None);
    ensemble.start(3, &all);
    ensemble.wait_for_mode(3, "observer");
    ensemble.wait_for(3, "/kept", "new");
    let names =
        ensemble.dir(3).join("trimaran").read_dir().unwrap().flatten().map(|it| it.file_name());
    assert_eq!(names.filter(|it| it.to_string_lossy().contains("removed")).count(), 1);
}

#[test]
#[ignore = "long"]
fn a_wiped_server_whose_file_lists_only_itself_rejoins_its_ensemble() {
    let mut ensemble = Ensemble::new("ensemble-forgotten", &[1, 2, 3]);
    let first = ensemble.line(1);
    let all = ensemble.lines(&[1, 2, 3]);
    ensemble.start(1, &first);
    ensemble.client(1).set("/kept", "old").expect("a write");
    ensemble.edit(1, &all);
    [2, 3].into_iter().for_each(|number| ensemble.start(number, &all));
    ensemble.wait_until_a_loss_is_tolerated(1);
    ensemble.empty(1);
    ensemble.start(1, &first);
    ensemble.wait_for(1, "/kept", "old");
}

/// Regression test: `status` reported the cluster as degraded, and `doctor` suggested the fix for a
/// split cluster.
#[test]
#[ignore = "long"]
fn a_server_that_waits_for_admission_is_not_reported_as_another_cluster() {
    let mut ensemble = Ensemble::new("ensemble-waiting", &[1, 2]);
    ensemble.start(1, &ensemble.line(1));
    ensemble.wait_for_mode(1, "standalone");
    ensemble.start(2, &ensemble.lines(&[1, 2]));
    logged(&ensemble.dir(1).join("log"), "rejected peer connection");
    for verb in ["status", "doctor"] {
        let report = run(&["--endpoints", &ensemble.endpoint(1), verb]).out;
        assert!(!report.is_empty() && !report.contains("another cluster"), "{report}");
    }
}

/// Scales from three servers down to one and back up. The second server keeps its volume and the
/// third loses it. Each must pass its probe before `admit` is called for it.
fn scale_down_and_up(name: &str, own_host: &str, admit: fn(&Ensemble, usize)) {
    let mut ensemble = Ensemble::new(name, &[1, 2, 3]);
    let all = ensemble.lines(&[1, 2, 3]);
    [1, 2, 3].into_iter().for_each(|number| ensemble.start(number, &format!("{RECONFIG}{all}")));
    ensemble.client(1).set("/kept", "old").expect("a write");
    ensemble.wait_until_a_loss_is_tolerated(1);
    for number in [3, 2] {
        let leaving = number.to_string();
        reconfig(&mut ensemble.administrator(1), [None, Some(&leaving), None], -1).unwrap();
        logged(&ensemble.dir(number).join("log"), "is waiting to be added again");
    }
    ensemble.empty(3);
    ensemble.start(1, &format!("{RECONFIG}{}", ensemble.line(1)));
    for number in [2, 3] {
        let lines = all
            .replace(&format!("server.{number}=127.0.0.1"), &format!("server.{number}={own_host}"));
        ensemble.start(number, &format!("{RECONFIG}{lines}"));
        ensemble.wait_for_imok(number);
        logged(&ensemble.dir(number).join("log"), "reconfig -add");
    }
    for number in [2, 3] {
        admit(&ensemble, number);
        ensemble.wait_for(number, "/kept", "old");
    }
    ensemble.wait_for_synced_followers(2);
}

/// Regression test: a removed server did not respond to `ruok`, so its pod was restarted forever
/// and the next pod never started.
#[test]
#[ignore = "long"]
fn removed_servers_pass_their_probes_and_rejoin_with_the_command_they_print() {
    scale_down_and_up("ensemble-rescaled", "0.0.0.0", |ensemble, number| {
        ensemble.edit(1, &ensemble.lines(&[1, 2, 3]));
        let log = ensemble.dir(number).join("log");
        logged(&log, "member add");
        let command = find_command(&std::fs::read_to_string(log).unwrap(), "member add");
        let line = format!("--endpoints {} {command}", ensemble.endpoint(1));
        run(&crate::as_etcd::words(&line)).ok();
    });
}

#[test]
#[ignore = "long"]
fn removed_servers_pass_their_probes_and_rejoin_through_the_pravega_reconfig() {
    scale_down_and_up("ensemble-rescaled-pravega", "127.0.0.1", |ensemble, number| {
        let line = ensemble.line(number);
        reconfig(&mut ensemble.administrator(1), [Some(&line), None, None], -1).unwrap();
    });
}

/// Regression test: the signal handler task read the file itself, so a blocked read delayed all
/// signals.
#[test]
#[ignore = "long"]
fn a_server_handles_signals_while_reading_its_config_file_blocks() {
    let mut ensemble = Ensemble::new("ensemble-hanging", &[1]);
    ensemble.start(1, &ensemble.line(1));
    ensemble.wait_for_mode(1, "standalone");
    let file = ensemble.dir(1).join("zoo.cfg");
    std::fs::remove_file(&file).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&file).status().unwrap().success());
    // Opening the FIFO returns once the server starts reading. The server's read then blocks until
    // the FIFO is closed.
    let _pipe = std::fs::File::create(&file).unwrap();
    crate::harness::send(ensemble.running[&1].pid(), rustix::process::Signal::TERM);
    logged(&ensemble.dir(1).join("log"), "stopping");
}

/// Regression test: `status` reported a lost quorum, and `doctor` suggested recovering the cluster
/// or wiping all members.
#[test]
#[ignore = "long"]
fn status_and_doctor_on_a_waiting_server_explain_how_to_admit_it() {
    let mut ensemble = Ensemble::new("ensemble-waiting-status", &[1, 2]);
    ensemble.start(1, &ensemble.line(1));
    ensemble.wait_for_mode(1, "standalone");
    ensemble.start(2, &ensemble.lines(&[1, 2]));
    logged(&ensemble.dir(2).join("log"), "is waiting to be admitted");
    for verb in ["status", "doctor"] {
        let report = run(&["--endpoints", &ensemble.endpoint(2), verb]);
        assert!(report.err.contains("waits for admission"), "{report:?}");
        assert!(report.err.contains("trimaran member add") && report.out.is_empty(), "{report:?}");
    }
}
