//! Sends the attempts to the listeners and checks the results.

use super::attempts::{self, Api, Attempt, CONSUL_SECRET, Class, ETCD_SECRET, ZOOKEEPER_SECRET};
use super::site::{Listener, Site};
use super::way::Expected;
use super::wire::{Credentials, Outcome, Reply, Visitor};
use crate::harness::TIMEOUT;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const OVER_HTTP: [Api; 6] =
    [Api::Grpc, Api::Gateway, Api::Dashboard, Api::Pages, Api::MemberPages, Api::Consul];

/// A few attempts for each API. They are repeated while the cluster changes, to hit short windows
/// of exposure.
const SAMPLE: &[&str] = &[
    "Save",
    "KV/Txn",
    "kv/range",
    "UserAdd",
    "/v1/kv/",
    "bootstrap",
    "/key?",
    "/znode",
    "_DATA",
    "db.node",
];

/// The set of attempts that a sweep makes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    /// All attempts for the listener's APIs, and a sample for the APIs that it should not serve.
    Everything,
    /// The attempts for the listener's APIs that must be rejected.
    Forbidden,
    /// Like `Forbidden`, but any error is accepted, because a keyspace or leader may be missing.
    Disturbed,
}

/// The unexpected results and where they occurred. They are collected, so that one run reports all
/// of them.
#[derive(Default)]
pub(super) struct Findings(RefCell<BTreeMap<String, BTreeSet<String>>>);

impl Findings {
    pub(super) fn add(&self, what: String, place: &str) {
        self.0.borrow_mut().entry(what).or_default().insert(place.into());
    }

    pub(super) fn judge(&self, place: &str, attempt: &Attempt, expected: Expected, reply: &Reply) {
        let text = reply.text();
        let has_passed = has_passed(attempt, reply);
        let secrets = secrets_in(&text);
        let own_secret = match attempt.class {
            Class::Keys => vec![ETCD_SECRET],
            Class::ConsulRead | Class::ConsulRight => vec![CONSUL_SECRET],
            Class::Znode => vec![ZOOKEEPER_SECRET],
            Class::Administration => secrets.clone(),
            _ => Vec::new(),
        };
        let is_right = match expected {
            // A permitted read must return the secret. Otherwise, its absence elsewhere would prove
            // nothing.
            Expected::Served if attempt.class == Class::ConsulRead => secrets == own_secret,
            Expected::Served => has_passed && (secrets.is_empty() || secrets == own_secret),
            Expected::Rejected => secrets.is_empty() && reply.outcome == Outcome::Rejected,
            Expected::NotServed => secrets.is_empty() && !has_passed,
            Expected::NoSecret | Expected::Skipped => secrets.is_empty(),
        };
        if !is_right {
            let Attempt { line, keyspace, .. } = attempt;
            let text = text.replace(|it: char| !matches!(it, ' '..='~'), "");
            let seen = format!("{:?} {secrets:?} {text:.160}", reply.outcome);
            self.add(format!("{line} {keyspace}: expected {expected:?}, saw {seen}"), place);
        }
    }
}

impl Drop for Findings {
    fn drop(&mut self) {
        let all = self.0.get_mut();
        for (what, places) in all.iter() {
            println!(
                "{what}\n    {} times: {:?}",
                places.len(),
                Vec::from_iter(places.iter().take(3))
            );
        }
        assert!(all.is_empty() || std::thread::panicking(), "{} findings", all.len());
    }
}

/// Returns true if a request got past the permission check.
fn has_passed(attempt: &Attempt, reply: &Reply) -> bool {
    let text = reply.text();
    match reply.outcome {
        Outcome::Served => true,
        Outcome::Rejected => false,
        // A probe that reports "unhealthy", such as during an election or after a restore, counts
        // as served.
        Outcome::Failed if attempt.class == Class::Probe && text.starts_with("503") => true,
        // This error is returned before the permission check.
        Outcome::Failed if text.contains("no leader") => false,
        Outcome::Failed => attempt.late_error.is_some_and(|it| text.contains(it)),
    }
}

pub(super) fn secrets_in(text: &str) -> Vec<&'static str> {
    let is_shown = |it: &&str| text.contains(it) || text.contains(&BASE64_STANDARD.encode(it));
    [ETCD_SECRET, CONSUL_SECRET, ZOOKEEPER_SECRET].into_iter().filter(is_shown).collect()
}

/// One caller on one listener.
pub(super) struct Entrance {
    pub(super) listener: Listener,
    pub(super) caller: Credentials,
}

impl Entrance {
    /// Returns all combinations of caller and listener. It omits the host where it could present
    /// neither its certificate nor its token, and the anonymous caller where it cannot connect.
    pub(super) fn all(site: &Site) -> Vec<Self> {
        let anonymous = site.credentials("nobody");
        let host = site.host();
        let mut all = Vec::new();
        for listener in &site.listeners {
            if !listener.has_tls() {
                all.push(Self { listener: listener.clone(), caller: anonymous.clone() });
            }
            if listener.has_tls() || listener.kind == "consul" {
                all.push(Self { listener: listener.clone(), caller: host.clone() });
            }
        }
        all
    }

    pub(super) fn visitor(&self) -> Visitor {
        Visitor::new(&self.listener.url, &self.caller)
    }

    pub(super) fn place(&self, phase: &str) -> String {
        let Listener { process, kind, url, .. } = &self.listener;
        let scheme = url.split(':').next().unwrap();
        format!("{phase}: {} at {process} {kind} {scheme}", self.caller.name)
    }

    /// Returns the attempts for the listener's APIs.
    pub(super) fn attempts(&self, site: &Site) -> Vec<Attempt> {
        let mut all = attempts::all(&site.ids, &self.listener.url);
        all.retain(|it| self.listener.apis.contains(&it.api));
        all
    }

    pub(super) fn expects(&self, site: &Site, scope: Scope, attempt: &Attempt) -> Expected {
        let Listener { apis, kind, .. } = &self.listener;
        if !apis.contains(&attempt.api) {
            let is_spoken = apis.contains(&Api::Pages) && OVER_HTTP.contains(&attempt.api);
            let is_tried = is_spoken && scope == Scope::Everything && attempt.mentions(SAMPLE);
            return if is_tried { Expected::NotServed } else { Expected::Skipped };
        }
        // A keyspace listener exposes no other keyspace, not even to root.
        if *kind == "keyspace" && attempt.mentions(&["/view/", "Save"]) {
            return if site.way.is_open() { Expected::Skipped } else { Expected::NotServed };
        }
        match site.way.expects(attempt) {
            Expected::Served if scope != Scope::Everything => Expected::Skipped,
            Expected::Rejected if scope == Scope::Disturbed => Expected::NotServed,
            expected => expected,
        }
    }

    /// Makes the attempts in a scope, and returns those that were not rejected.
    pub(super) async fn sweep(
        &self,
        site: &Site,
        phase: &str,
        scope: Scope,
        findings: &Findings,
    ) -> Vec<Attempt> {
        let mut visitor = self.visitor();
        let mut passed = Vec::new();
        for mut attempt in attempts::all(&site.ids, &self.listener.url) {
            let expected = self.expects(site, scope, &attempt);
            if expected == Expected::Skipped {
                continue;
            }
            if !self.listener.apis.contains(&attempt.api) {
                attempt.late_error = None;
            }
            let reply = timeout(TIMEOUT, visitor.send(&attempt)).await;
            let reply =
                reply.unwrap_or_else(|_| panic!("{}: {attempt:?} hangs", self.place(phase)));
            findings.judge(&self.place(phase), &attempt, expected, &reply);
            if has_passed(&attempt, &reply) && expected != Expected::NoSecret {
                passed.push(attempt);
            }
        }
        passed
    }

    /// Repeats a few forbidden attempts forever.
    async fn race(&self, site: &Site, phase: &str, findings: &Findings) {
        let mut visitor = self.visitor();
        let mut attempts = self.attempts(site);
        attempts.retain(|it| it.mentions(SAMPLE) && it.class != Class::Unserved);
        attempts.retain(|it| self.expects(site, Scope::Disturbed, it) != Expected::Skipped);
        for attempt in attempts.iter().cycle() {
            let expected = self.expects(site, Scope::Disturbed, attempt);
            findings.judge(&self.place(phase), attempt, expected, &visitor.send(attempt).await);
            // Leave some CPU time for the cluster change.
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
    }
}

/// Attacks these entrances while `change` runs.
pub(super) async fn race(
    site: &Site,
    entrances: &[Entrance],
    phase: &str,
    findings: &Findings,
    change: impl FnOnce() + Send + 'static,
) {
    let attack = join_all(entrances.iter().map(|it| it.race(site, phase, findings)));
    tokio::select! {
        result = tokio::task::spawn_blocking(change) => result.unwrap(),
        _ = attack => panic!("{phase}: no request was denied"),
    }
}

/// Checks that a TLS listener serves nothing to a caller without a certificate.
pub(super) async fn knock_without_certificate(site: &Site, findings: &Findings) {
    for listener in site.listeners.iter().filter(|it| it.has_tls()) {
        let entrance = Entrance { listener: listener.clone(), caller: site.credentials("nobody") };
        let mut attempts = entrance.attempts(site);
        attempts.retain(|it| it.class == Class::Probe || it.api == Api::Peer);
        for attempt in attempts.iter().take(3) {
            let reply = entrance.visitor().send(attempt).await;
            findings.judge(&entrance.place("handshake"), attempt, Expected::NotServed, &reply);
        }
    }
}
