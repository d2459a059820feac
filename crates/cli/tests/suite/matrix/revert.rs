//! Tests that `trimaran recover keys` undoes a mistake in each etcd keyspace.

use super::driver::Keyspace;
use super::site::Site;
use crate::harness::{Output, run, text, wait_until};
use serde_json::Value;

/// The keys under `/undo/` in a keyspace, accessed through one entry point. They are in the shard
/// that the entry points are chosen for.
struct Range {
    keyspace: Keyspace,
    port: u16,
}

impl Range {
    fn call(&self, line: &str) -> Output {
        let options = format!(
            "--endpoints=127.0.0.1:{} --keyspace={} --command-timeout=60s",
            self.port,
            self.keyspace.name()
        );
        run(&Vec::from_iter(options.split(' ').chain(line.split(' '))))
    }

    /// Deletes two keys, and writes the second again. Returns the command that undoes the deletion.
    fn make_mistake(&self) -> String {
        let mut client = self.keyspace.connect(self.port);
        client.write("/undo/a", "old");
        client.write("/undo/b", "old");
        self.call("del /undo/ --prefix").ok();
        client.write("/undo/b", "later");
        let listed = self.call("recover keys /undo/ --prefix --min-keys=2 --limit=1 -w=json").ok();
        let mistake: Value = serde_json::from_str(&listed).unwrap();
        assert_eq!(mistake["deleted"], 2);
        let before = mistake["revision"].as_u64().unwrap() - 1;
        format!("recover keys /undo/ --prefix --to-revision={before} --yes")
    }

    fn values(&self) -> String {
        self.call("get /undo/ --prefix --print-value-only").ok()
    }
}

pub(super) fn a_deletion_is_undone_through_every_entry_point(site: &Site) {
    for keyspace in [Keyspace::Default, Keyspace::OneShard, Keyspace::ManyShards] {
        for (way, port) in site.ways_in(keyspace) {
            println!("revert in {keyspace:?} at {way:?}");
            let range = Range { keyspace, port };
            let output = range.call(&range.make_mistake());
            assert!(output.out.contains("1 key reverted, 1 skipped"), "{output:?}");
            assert_eq!(range.values(), "old\nlater\n");
        }
    }
}

/// A full keyspace compacts its history, so the keys are recovered from a backup. `default` is
/// skipped, because its quota is set by a server flag.
pub(super) fn a_full_keyspace_stops_a_revert_until_it_has_space(site: &Site) {
    let backup = site.agent.path("undo.snap");
    // The backup contains the keys that the previous row restored.
    site.cli(&["snapshot", "save", text(&backup), "--allow-plaintext"]);
    let revert = "recover keys /undo/ --prefix --from-keyspace=before --yes";
    for keyspace in [Keyspace::OneShard, Keyspace::ManyShards] {
        let first = Range { keyspace, port: site.port("n1", "client") };
        first.make_mistake();
        site.cli(&["recover", "keyspace", keyspace.name(), "--as=before", "--from", text(&backup)]);
        site.while_full(keyspace, || {
            for (way, port) in site.ways_in(keyspace) {
                let range = Range { keyspace, port };
                wait_until("the quota is reached", || {
                    range.call("put /filler x").err.contains("space")
                });
                let Output { code, err, .. } = range.call(revert);
                assert!(
                    code == Some(1) && err.contains("space exceeded"),
                    "{keyspace:?} {way:?} {err}"
                );
            }
        });
        assert_eq!(first.values(), "later\n");
        wait_until("the same command completes", || {
            // A member that had not yet learned of the new quota may have raised the alarm again.
            first.call("ctl alarm disarm").ok();
            let output = first.call(revert);
            assert!(output.code == Some(0) || output.err.contains("space"), "{output:?}");
            output.code == Some(0)
        });
        assert_eq!(first.values(), "old\nlater\n");
        site.cli(&["keyspace", "remove", "before", "--yes"]);
    }
}
