//! Compares what `doctor` reports for each listener with what an anonymous caller could actually do
//! there.

use super::attempts::{Api, Attempt, Class};
use super::site::{FIRST_MEMBER, Listener, Site};
use super::sweep::{Entrance, Findings};
use crate::harness::{output, wait_until};
use serde_json::Value;

#[derive(PartialEq, Eq, Default, Debug)]
struct Abilities {
    uses_etcd: bool,
    reads_consul: bool,
    writes_consul: bool,
    uses_zookeeper: bool,
    administers: bool,
}

/// The rows of the `doctor` table.
pub(super) struct Claims(Vec<Value>);

fn is_of_member(listener: &Listener) -> bool {
    !["proxy", "agent"].contains(&listener.process)
}

impl Claims {
    pub(super) fn of(site: &Site) -> Self {
        let mut report = Value::Null;
        wait_until("all members report their listeners", || {
            let doctor = output(site.at_socket(FIRST_MEMBER, "doctor -w json"), &[]);
            report = serde_json::from_str(&doctor.out).expect(&doctor.err);
            report["unlisted"].as_array().is_some_and(Vec::is_empty)
        });
        assert_eq!(report["access"], if site.way.is_open() { "open" } else { "closed" });
        let mut rows = report["listeners"].as_array().unwrap().clone();
        rows.retain(|it| it["listener"] != "socket");
        assert_eq!(
            rows.len(),
            site.listeners.iter().filter(|it| is_of_member(it)).count(),
            "{report}"
        );
        Self(rows)
    }

    /// Compares the report for an entrance with `passed`, the attempts that were not rejected.
    pub(super) fn compare(&self, entrance: &Entrance, passed: &[Attempt], findings: &Findings) {
        let listener = &entrance.listener;
        if !is_of_member(listener) {
            return;
        }
        let row =
            self.0.iter().find(|it| it["address"] == listener.address()).expect(&listener.url);
        assert_eq!(row["tls"], if listener.has_tls() { "mutual" } else { "no" }, "{row}");
        let names = |column: &str, word| row[column].as_str().unwrap().contains(word);
        let has_all = names("administer", "everything");
        assert_eq!(names("read", "etcd"), names("write", "etcd"), "{row}");
        assert_eq!(names("read", "zookeeper"), names("write", "zookeeper"), "{row}");
        let claimed = Abilities {
            uses_etcd: has_all || names("read", "etcd"),
            reads_consul: has_all && listener.apis.contains(&Api::Consul)
                || names("read", "consul"),
            writes_consul: has_all && listener.apis.contains(&Api::Consul)
                || names("write", "consul"),
            uses_zookeeper: names("read", "zookeeper"),
            administers: !names("administer", "nothing"),
        };
        let mut seen = Abilities::default();
        // Skip TLS listeners. An anonymous caller cannot connect to them, so the caller was the
        // host.
        for attempt in passed.iter().filter(|_| !listener.has_tls()) {
            seen.uses_etcd |= attempt.class == Class::Keys;
            seen.reads_consul |= attempt.class == Class::ConsulRead;
            seen.writes_consul |= attempt.class == Class::ConsulRight
                && attempt.mentions(&["/v1/kv/", "/v1/txn", "/v1/catalog/", "/v1/session/"]);
            seen.uses_zookeeper |= attempt.class == Class::PublicZnode;
            seen.administers |= attempt.class == Class::Administration
                || attempt.mentions(&["RECONFIG", "raft/peer", "bootstrap"]);
        }
        if claimed != seen {
            findings.add(format!("doctor claims {row}, saw {seen:?}"), &entrance.place("steady"));
        }
    }
}
