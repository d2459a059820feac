//! Formats a placement plan as JSON.

use super::change::RingChange;
use placement::place::Placed;
use placement::plan::{Plan, ReplicaCopy};
use serde_json::{Value, json};

pub(super) fn json(change: &RingChange) -> String {
    let after = change.after.as_ref().map(|after| plan(change, after));
    json!({ "before": plan(change, &change.before), "after": after }).to_string()
}

fn plan(change: &RingChange, plan: &Plan) -> Value {
    let name = |node| change.name(node);
    let shard = |shard: &Placed| {
        let replicas: Vec<_> = shard.replicas.iter().map(|node| name(*node)).collect();
        json!({ "replicas": replicas, "leader": shard.leader.map(name) })
    };
    let copy = |copy: &ReplicaCopy| json!({ "shard": copy.shard, "to": name(copy.to), "instead_of": copy.instead_of.map(name) });
    json!({
        "shards": plan.shards.iter().map(shard).collect::<Vec<_>>(),
        "copies": plan.copies.iter().map(copy).collect::<Vec<_>>(),
        "replicas_excess": f64::from(plan.replicas.0) / 1e3,
        "leaders_excess": f64::from(plan.leaders.0) / 1e3,
    })
}
