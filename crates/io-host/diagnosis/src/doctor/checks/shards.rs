//! Checks shard leadership, replica counts and placement.

use crate::doctor::facts::{ClusterFacts, host};
use crate::doctor::finding::{Finding, Found, Severity};
use crate::health::{KeyspaceHealth, NodeHealth, lock_delay};
use crate::text::size::counted;
use placement::risk::{KeyspaceId, Layout, Risk};
use proto::trimaranpb::{Keyspace, Rebuild, Shard, rebuild::Stage};
use std::collections::BTreeSet;

/// The number of replicas needed to tolerate one failure.
const COPIES: usize = 3;

/// The suggested fix when members may be running but are unreachable from the caller.
const QUERY_ELSEWHERE: &str = "run the command again from a machine that can reach all members";

/// Reports groups that cannot accept writes because they have no quorum or no leader, and groups
/// whose quorum is unknown.
pub(super) fn leaders(cluster: &ClusterFacts) -> Found {
    let metadata = &cluster.health.leaderless_metadata;
    let is_member = |name: &String| cluster.health.nodes.iter().any(|it| it.name() == *name);
    let of = |served: &KeyspaceHealth| {
        let KeyspaceHealth { name, shards, lost, stalled, unknown, .. } = served;
        let leaderless = served.leaderless();
        let part = |some: usize| match shards {
            1 => name.clone(),
            _ => format!("{some} of {shards} shards of {name}"),
        };
        let is_alone = name != "default"
            && metadata.as_ref().is_none_or(|it| it.lost == 0)
            && cluster.health.keyspaces.iter().all(|it| it.name != "default" || it.lost == 0);
        let rescue = if is_alone {
            format!("recover shards {name}")
        } else {
            "recover quorum --help".into()
        };
        let back = match cluster.unreachable().find(|node| !node.may_run()) {
            Some(_) => format!(
                "start the unreachable members, or restore network connectivity to them; only \
                 if their data is permanently lost, see: trimaran {rescue}"
            ),
            None if cluster.unreachable().next().is_some() => QUERY_ELSEWHERE.to_owned(),
            None if !served.awaited.is_empty() && served.awaited.iter().all(is_member) => {
                "check the network between the members, and any errors they report".to_owned()
            }
            None => format!(
                "check the network between the members; if members with replicas were removed, \
                 do not restart them, and see: trimaran {rescue}"
            ),
        };
        let lost = lost - stalled;
        let lost = (lost > 0).then(|| {
            let problem = served.with_awaited(format!("no quorum is reachable for {}", part(lost)));
            Severity::Critical.finding(problem, "writes to the affected keys fail", back)
        });
        let stalled = (*stalled > 0).then(|| {
            let problem =
                format!("too many disks are stalled or unreadable to write to {}", part(*stalled));
            let hint =
                "wait for the stalled disks to recover, or fix them; do not discard their data";
            Severity::Critical.finding(problem, "writes to the affected keys block", hint)
        });
        let leaderless = (leaderless > 0).then(|| {
            let problem = served.with_awaited(format!("no leader for {}", part(leaderless)));
            let impact = "writes block until a leader is elected";
            Severity::Critical.finding(
                problem,
                impact,
                "if this persists, run: trimaran events --code leaderless",
            )
        });
        // If the responding members are partitioned, the `members` check already reports that.
        let unknown = (*unknown > 0 && cluster.health.cut_off.is_none()).then(|| {
            let problem =
                format!("cannot determine whether there is a quorum for {}", part(*unknown));
            let impact = "too few replicas are reachable from this machine";
            Severity::Warning.finding(problem, impact, QUERY_ELSEWHERE)
        });
        lost.into_iter().chain(stalled).chain(leaderless).chain(unknown)
    };
    let served = cluster.health.keyspaces.iter().filter(|it| it.rebuilt_keyspace().is_none());
    let stuck = cluster.health.keyspaces.iter().filter_map(stuck_rebuild);
    Some(served.chain(metadata).flat_map(of).chain(stuck).collect())
}

/// Reports the new shards of a rebuild if they have no quorum. Clients do not use them yet.
fn stuck_rebuild(shards: &KeyspaceHealth) -> Option<Finding> {
    let name = shards.rebuilt_keyspace().filter(|_| shards.lost > shards.stalled)?;
    Some(Severity::Warning.finding(
        shards.with_awaited(format!("no quorum is reachable for some of the new shards of {name}")),
        "the keyspace cannot switch to its new shards",
        format!("start the missing members, or run: trimaran keyspace cancel {name}"),
    ))
}

/// Reports shard moves that are not making progress.
pub(super) fn moves(cluster: &ClusterFacts) -> Found {
    let finding = |problem| {
        let impact = "the shard keeps its old replicas until the move completes, so replicas on failed \
             members are not replaced";
        let hint = "start or fix the member that is blocking the move, or wait if a large shard is \
             still being copied; see: trimaran events";
        Severity::Warning.finding(problem, impact, hint)
    };
    Some(cluster.health.cluster_status.as_ref()?.stalled_moves().into_iter().map(finding).collect())
}

/// Reports keyspaces that are rejecting requests because of a rebuild, and restores whose upload
/// may have been abandoned.
pub(super) fn rebuild(cluster: &ClusterFacts) -> Found {
    let finding = |it: &Rebuild| {
        let name = &it.name;
        let impact = "the shards take up space, and no other keyspace can be restored or recovered in \
             the meantime";
        let hint = format!(
            "if the restore command was interrupted, run it again, or run: trimaran keyspace \
             cancel {name}"
        );
        Severity::Notice.finding(
            format!("the new shards of {name} are waiting for a backup to be uploaded"),
            impact,
            hint,
        )
    };
    let rebuild = &cluster.health.cluster_status.as_ref()?.rebuild;
    let mut found: Vec<Finding> =
        rebuild.iter().filter(|it| it.stage() == Stage::Uploading).map(finding).collect();
    for KeyspaceHealth { name, paused, lock_delay_ms, .. } in &cluster.health.keyspaces {
        if *paused > 0 {
            let problem = format!("{name} is being copied into new shards");
            let hint =
                format!("wait for the copy to finish, or run: trimaran keyspace cancel {name}");
            found.push(Severity::Critical.finding(
                problem,
                "writes to the keyspace are paused",
                hint,
            ));
        }
        if *lock_delay_ms > 0 {
            let problem = lock_delay(name, *lock_delay_ms);
            let impact = "puts with a lease, ephemeral znode creation and Consul lock acquisition are \
                 rejected";
            let hint = format!(
                "none is needed: this delay protects earlier lock holders and ends automatically. \
                 To end it now, stop all clients that held a lock and run: trimaran keyspace \
                 allow-locks {name}"
            );
            found.push(Severity::Critical.finding(problem, impact, hint));
        }
    }
    Some(found)
}

/// Returns the members that are eligible to store shards.
fn eligible(cluster: &ClusterFacts) -> Vec<&NodeHealth> {
    let drained =
        |id| cluster.health.cluster_status.as_ref().is_some_and(|it| it.drained.contains(&id));
    let nodes = cluster.responding().map(|(node, _)| node);
    nodes.filter(|node| !node.member.is_learner && !drained(node.member.id)).collect()
}

/// Reports keyspaces that have fewer replicas than the cluster could support, or whose replicas
/// cannot be replaced.
pub(super) fn copies(cluster: &ClusterFacts) -> Found {
    let cluster_status = cluster.health.cluster_status.as_ref()?;
    let eligible = eligible(cluster).len();
    let gone = cluster.unreachable().count();
    let risks = Layout { holders: eligible, ..cluster_status.layout() }.risks(|_| true);
    let finding = |keyspace: &Keyspace| {
        let name = &keyspace.name;
        let wanted = copies_of(keyspace)?;
        let served = cluster.health.keyspaces.iter().find(|it| it.name == *name)?;
        // A member that is only unreachable from this machine also counts as ineligible, so require
        // the shards to confirm the shortage.
        let is_waiting = |shard: &Shard| {
            shard.nodes.len() < keyspace.replicas as usize
                || shard.nodes.iter().any(|id| cluster_status.drained.contains(id))
        };
        let needs_holder = served.under_replicated > 0 || keyspace.shards.iter().any(is_waiting);
        if needs_holder && risks.has(Risk::TooFewHolders(KeyspaceId::named(name))) {
            let replicas = keyspace.replicas;
            let problem = format!(
                "{name} needs {replicas} replicas, but only {eligible} members can hold one"
            );
            let impact = "lost replicas cannot be replaced, and drains cannot complete";
            let hint = cluster.join();
            return Some(Severity::Warning.finding(problem, impact, hint));
        }
        if served.under_replicated > 0 && gone == 0 && served.moving == 0 {
            let problem = format!(
                "{name} is missing a replica in {}",
                counted(served.under_replicated, "shard")
            );
            let impact = "fault tolerance is reduced, even though all members are reachable";
            return Some(Severity::Warning.finding(
                problem,
                impact,
                format!("trimaran shard list {name}"),
            ));
        }
        let better = COPIES.min(eligible + gone);
        let problem = match wanted {
            1 => format!("{name} has only one replica"),
            _ => format!("{name} has only {wanted} replicas"),
        };
        let hint = format!("trimaran keyspace set {name} --replicas {better}");
        let impact = "a single member failure would make some of its keys unavailable for writes";
        // Skip leaderless shards. They cannot gain replicas, and their lost replicas may already
        // have been removed.
        let is_led = cluster_status.led(keyspace) == keyspace.shards.len();
        (wanted < better && is_led).then(|| Severity::Notice.finding(problem, impact, hint))
    };
    Some(cluster_status.keyspaces.iter().filter_map(finding).collect())
}

fn copies_of(keyspace: &Keyspace) -> Option<usize> {
    keyspace.shards.iter().map(|shard| shard.nodes.len()).min()
}

/// Reports shards that have several replicas on the same machine even though other machines are
/// available.
pub(super) fn hosts(cluster: &ClusterFacts) -> Found {
    let cluster_status = cluster.health.cluster_status.as_ref()?;
    let home = |id: &u64| cluster.health.nodes.iter().find(|it| it.member.id == *id).and_then(host);
    let eligible = eligible(cluster);
    let machines: BTreeSet<&str> = eligible.iter().filter_map(|node| host(node)).collect();
    let is_colocated = |shard: &Shard| {
        let hosts: BTreeSet<_> = shard.nodes.iter().filter_map(home).collect();
        hosts.len() < shard.nodes.len().min(machines.len())
    };
    let finding = |keyspace: &Keyspace| {
        let mut bad = keyspace.shards.iter().enumerate().filter(|(_, shard)| is_colocated(shard));
        let (number, shard) = bad.next()?;
        let name = &keyspace.name;
        let problem = match bad.count() {
            0 => format!("shard {number} of {name} has several replicas on one machine"),
            more => format!("{} shards of {name} have several replicas on one machine", more + 1),
        };
        let impact =
            "these replicas would fail together, and could be spread over other machines instead";
        // Prefer members that already have a replica, to avoid copying data.
        let holds = |node: &&&NodeHealth| shard.nodes.contains(&node.member.id);
        let order =
            eligible.iter().filter(holds).chain(eligible.iter().filter(|node| !holds(node)));
        let mut taken = BTreeSet::new();
        let apart = order.filter(|node| taken.insert(host(node))).take(shard.nodes.len());
        let apart: Vec<String> = apart.map(|node| node.argument()).collect();
        let hint = match apart.len() == shard.nodes.len() {
            true => format!("trimaran shard move {name} {number} {}", apart.join(" ")),
            false => cluster.join(),
        };
        Some(Severity::Notice.finding(problem, impact, hint))
    };
    Some(cluster_status.keyspaces.iter().filter_map(finding).collect())
}

/// The number of seconds after a member starts during which unbalanced leadership is expected.
const SETTLING_SECONDS: f64 = 60.0;

/// Reports members that lead more than twice their fair share of shards.
pub(super) fn leader_skew(cluster: &ClusterFacts) -> Found {
    let cluster_status = cluster.health.cluster_status.as_ref()?;
    if cluster.with_metrics().any(|(_, it)| it.age.is_some_and(|age| age < SETTLING_SECONDS)) {
        return Some(Vec::new());
    }
    let eligible = eligible(cluster);
    let all: usize = eligible.iter().map(|node| cluster_status.led_by(node.member.id)).sum();
    let most = 2 * all.div_ceil(eligible.len().max(1));
    let findings = eligible.iter().filter_map(|node| {
        let led = cluster_status.led_by(node.member.id);
        let problem = format!("{} leads {led} of {all} shards", node.name());
        let impact = "this member handles most of the load, and its failure would interrupt all of these \
             shards";
        let hint = "wait for automatic rebalancing; if this persists, check `trimaran events`";
        (led > most).then(|| Severity::Notice.finding(problem, impact, hint))
    });
    Some(findings.collect())
}

/// A shard is hot if it serves at least `HOT_REQUESTS_MIN` requests per second and `HOT_FACTOR`
/// times the average of the other shards.
const HOT_REQUESTS_MIN: u64 = 1_000;
const HOT_FACTOR: u64 = 4;

/// Reports the busiest shard of each keyspace if it receives a disproportionate share of requests.
pub(super) fn hot(cluster: &ClusterFacts) -> Found {
    let cluster_status = cluster.health.cluster_status.as_ref()?;
    let finding = |Keyspace { name, shards, .. }: &Keyspace| {
        let requests = shards.iter().map(|shard| cluster_status.requests(shard.group));
        let all: u64 = requests.clone().sum();
        let (most, number) = requests.zip(0..).max()?;
        let others = (all - most).checked_div(shards.len() as u64 - 1)?;
        (most >= HOT_REQUESTS_MIN.max(HOT_FACTOR * others)).then(|| {
            let problem = format!(
                "shard {number} of {name} is hot, serving {most} of the keyspace's {all} \
                 requests per second"
            );
            let impact = "this shard limits the keyspace's throughput, regardless of the number of \
                 members";
            let hint = format!(
                "spread the busiest keys over more partitions, or read them with a weaker \
                 consistency level; see: trimaran shard list {name} --top"
            );
            Severity::Notice.finding(problem, impact, hint)
        })
    };
    Some(cluster_status.keyspaces.iter().filter_map(finding).collect())
}

/// A shard is skewed if it has at least `SKEWED_KEYS_MIN` keys and `SKEWED_FACTOR` times the
/// average of the other shards. If the other shards are empty, `ONLY_SHARD_KEYS_MIN` keys are
/// enough, so that a poor partition rule is noticed while it is still cheap to change.
const SKEWED_KEYS_MIN: u64 = 1_000;
const ONLY_SHARD_KEYS_MIN: u64 = 20;
const SKEWED_FACTOR: u64 = 4;

/// Reports the largest shard of each keyspace if it stores a disproportionate share of keys.
pub(super) fn skewed(cluster: &ClusterFacts) -> Found {
    let cluster_status = cluster.health.cluster_status.as_ref()?;
    let finding = |Keyspace { name, shards, partition, .. }: &Keyspace| {
        let keys: Vec<u64> = shards
            .iter()
            .map(|it| Some(cluster_status.of(it.group)?.keys))
            .collect::<Option<_>>()?;
        let all: u64 = keys.iter().sum();
        let (most, number) = keys.into_iter().zip(0..).max()?;
        let others = (all - most).checked_div(shards.len() as u64 - 1)?;
        let keys_min = if most == all { ONLY_SHARD_KEYS_MIN } else { SKEWED_KEYS_MIN };
        if most < keys_min.max(SKEWED_FACTOR * others) {
            return None;
        }
        let partition = partition.unwrap_or_default();
        let delimiter = u8::try_from(partition.delimiter).unwrap_or_default().escape_ascii();
        Some(Severity::Warning.finding(
            format!("shard {number} of {name} has {most} of the keyspace's {all} keys"),
            "most keys are in the same partition, so this shard will reach its share of the \
             quota while the others are nearly empty",
            format!(
                "partition by a longer key prefix: trimaran keyspace set {name} --partition \
                 '{delimiter}:{}' --dry-run",
                partition.depth + 1
            ),
        ))
    };
    // Keyspaces that hash the whole key are always evenly distributed.
    let partitioned =
        cluster_status.keyspaces.iter().filter(|it| it.partition.is_some_and(|it| it.depth > 0));
    Some(partitioned.filter_map(finding).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, cluster_status, holding, nodes};

    fn made(nodes: Vec<NodeHealth>, shards: &[(u64, &[u64])]) -> ClusterFacts {
        let cluster_status = cluster_status(&nodes, shards);
        holding(nodes, cluster_status)
    }

    fn problem(found: Found) -> Vec<String> {
        found.unwrap().into_iter().map(|finding| finding.problem).collect()
    }

    const NONE: Vec<String> = Vec::new();

    #[test]
    fn unwritable_shards_are_reported() {
        assert_eq!(problem(leaders(&cluster(nodes(3)))), NONE);
        let found = leaders(&made(nodes(3), &[(1, &[1, 2, 3]), (0, &[1, 2, 3])]));
        assert_eq!(problem(found), ["no leader for 1 of 2 shards of orders"]);
        let mut some = nodes(5);
        some[3].status = None;
        some[4].status = None;
        let found = leaders(&made(some, &[(3, &[3, 4, 5])]));
        assert_eq!(problem(found), ["no quorum is reachable for orders"]);
    }

    #[test]
    fn too_few_replicas_are_reported() {
        assert_eq!(problem(copies(&cluster(nodes(3)))), NONE);
        let found = copies(&made(nodes(3), &[(1, &[1])])).unwrap();
        assert_eq!(found[0].problem, "orders has only one replica");
        assert_eq!(found[0].hint, "trimaran keyspace set orders --replicas 3");
        assert_eq!(
            problem(copies(&made(nodes(1), &[(1, &[1])]))),
            NONE,
            "there are no other members"
        );
        assert_eq!(
            problem(copies(&made(nodes(3), &[(0, &[1])]))),
            NONE,
            "the shard needs to be recovered first"
        );
    }

    #[test]
    fn replicas_that_cannot_be_replaced_are_reported() {
        let mut some = nodes(4);
        some[2].status = None;
        assert_eq!(
            problem(copies(&made(some.clone(), &[(1, &[1, 2, 3])]))),
            NONE,
            "n4 can take over the replica"
        );
        some.truncate(3);
        let found = copies(&made(some, &[(1, &[1, 2, 3])]));
        assert_eq!(problem(found), ["orders needs 3 replicas, but only 2 members can hold one"]);
    }

    #[test]
    fn a_drain_that_cannot_finish_is_reported() {
        let mut status = cluster_status(&nodes(3), &[(1, &[1, 2, 3])]);
        status.drained.push(3);
        let found = copies(&holding(nodes(3), status));
        assert_eq!(problem(found), ["orders needs 3 replicas, but only 2 members can hold one"]);
    }

    #[test]
    fn replicas_on_one_machine_are_reported_if_there_are_other_machines() {
        let mut some = nodes(4);
        some[1].member.peer_urls = some[0].member.peer_urls.clone();
        let found = hosts(&made(some.clone(), &[(1, &[1, 2, 3])])).unwrap();
        assert_eq!(found[0].problem, "shard 0 of orders has several replicas on one machine");
        assert_eq!(found[0].hint, "trimaran shard move orders 0 n1 n3 n4");
        assert_eq!(problem(hosts(&made(some.clone(), &[(1, &[1, 3, 4])]))), NONE);
        some.truncate(2);
        assert_eq!(
            problem(hosts(&made(some, &[(1, &[1, 2])]))),
            NONE,
            "there are no other machines"
        );
    }

    #[test]
    fn hot_shard_is_reported() {
        use proto::trimaranpb::{Held, Load};
        // Two members each serve the given read rates.
        let found = |reads: &[u64]| {
            let mut status = cluster_status(&nodes(3), &vec![(1, &[1, 2, 3][..]); reads.len()]);
            for member in [None, Some(1), Some(2)] {
                let held = reads.iter().zip(2..).map(|(reads, group)| Held {
                    group,
                    load: Some(Load { reads: *reads, ..Load::default() }),
                    ..Held::default()
                });
                status.add(held.collect(), member);
            }
            problem(hot(&holding(nodes(3), status)))
        };
        let named =
            "shard 1 of orders is hot, serving 1200 of the keyspace's 1600 requests per second";
        assert_eq!(found(&[100, 600, 100]), [named]);
        assert_eq!(found(&[400, 600, 400]), NONE, "all shards are busy");
        assert_eq!(found(&[0, 400, 0]), NONE, "the load is too low");
        assert_eq!(found(&[9_000]), NONE, "there is only one shard");
    }

    #[test]
    fn a_member_that_leads_most_shards_is_reported() {
        let all: &[u64] = &[1, 2, 3];
        let even: Vec<_> = (0..12).map(|at| (at % 3 + 1, all)).collect();
        assert_eq!(problem(leader_skew(&made(nodes(3), &even))), NONE);
        assert_eq!(
            problem(leader_skew(&made(nodes(3), &[(2, all); 12]))),
            ["n2 leads 12 of 12 shards"]
        );
        assert_eq!(
            problem(leader_skew(&made(nodes(3), &[(2, all); 2]))),
            NONE,
            "there are too few shards"
        );
        let mut young = made(nodes(3), &[(2, all); 12]);
        young.metrics.get_mut(&3).unwrap().age = Some(5.0);
        assert_eq!(problem(leader_skew(&young)), NONE, "n3 has just restarted");
    }
}
