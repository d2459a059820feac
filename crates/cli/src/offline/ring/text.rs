//! Formats a placement plan as text, showing each node's load and the replica moves.

use super::change::{NodeLoad, RingChange, RingMember, load};
use diagnosis::text::size::counted;
use placement::map::slot;
use placement::place::{Excess, Placed};
use placement::plan::Plan;
use std::fmt::Write;

/// Maximum number of shards to list individually. Above this, only totals are printed. JSON output
/// always lists every shard.
const SHARDS_MAX: usize = 64;

pub(super) fn text(change: &RingChange, key: Option<&str>) -> String {
    let mut out = String::new();
    let shards = change.before.shards.len();
    let each = change.before.shards.first().map_or(0, |shard| shard.replicas.len());
    let shape = format!("{} of {}", counted(shards, "shard"), counted(each, "replica"));
    line(&mut out, &format!("{shape} on {}", counted(change.old, "node")));
    if let Some(after) = &change.after {
        line(&mut out, &moves(change, after));
    }
    excess(&mut out, change);
    out.push('\n');
    nodes(&mut out, change);
    if shards <= SHARDS_MAX {
        out.push('\n');
        places(&mut out, change);
    }
    if let Some(key) = key {
        let number = change.map.shard(key.as_bytes());
        let place = change.now().shards.get(number).map(|shard| place(change, shard));
        let place = place.unwrap_or_default();
        let slot = slot(key.as_bytes());
        out.push('\n');
        line(&mut out, &format!("{key:?} is in slot {slot}, shard {number}: {place}"));
    }
    out
}

fn line(out: &mut String, text: &str) {
    out.push_str(text.trim_end());
    out.push('\n');
}

fn moves(change: &RingChange, after: &Plan) -> String {
    let named = |is_joining: bool| {
        let all = change
            .nodes
            .iter()
            .filter(|it| if is_joining { it.is_joining } else { !it.node.stays });
        all.map(|it| it.spec.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let come = named(true);
    let go = named(false);
    let who = match (come.as_str(), go.as_str()) {
        (come, "") => format!("{come} joins"),
        ("", go) => format!("{go} leaves"),
        (come, go) => format!("{come} joins and {go} leaves"),
    };
    let replicas = after.shards.iter().map(|shard| shard.replicas.len()).sum::<usize>();
    let leaders = after.shards.iter().zip(&change.before.shards);
    let leaders = leaders.filter(|(new, old)| new.leader != old.leader).count();
    format!(
        "{who}: {} of {replicas} replicas are copied, the minimum needed to stay balanced; {} \
         with a new leader",
        after.copies.len(),
        counted(leaders, "shard")
    )
}

/// Reports any imbalance that is unavoidable given the zones and weights.
fn excess(out: &mut String, change: &RingChange) {
    let plan = change.now();
    let all: usize = plan.shards.iter().map(|shard| shard.replicas.len()).sum();
    for (what, excess, all, of) in [
        ("replicas", plan.replicas, all, (|load| load.replicas) as fn(NodeLoad) -> usize),
        ("leaders", plan.leaders, plan.shards.len(), |load| load.leads),
    ] {
        if excess <= Excess::USUAL {
            continue;
        }
        let whole: u32 = change.present().map(|it| it.node.weight).sum();
        let part = |it: &RingMember| {
            let share = all as f64 * f64::from(it.node.weight) / f64::from(whole.max(1));
            of(load(plan, &it.node)) as f64 / share
        };
        let parts = change.present().map(|it| (part(it), it.spec.name.as_str()));
        let fullest = parts.max_by(|one, other| one.0.total_cmp(&other.0));
        if let Some((times, name)) = fullest {
            line(
                out,
                &format!(
                    "{name} has {times:.1} times its fair share of {what}; the zones and \
                     weights do not allow a better balance"
                ),
            );
        }
    }
}

fn nodes(out: &mut String, change: &RingChange) {
    let wide = |names: &mut dyn Iterator<Item = usize>, least| names.max().unwrap_or(0).max(least);
    let name = wide(&mut change.nodes.iter().map(|it| it.spec.name.chars().count()), 4);
    let zone = wide(&mut change.nodes.iter().map(|it| it.spec.zone.chars().count()), 4);
    line(out, &format!("{:<name$}  {:<zone$}  WEIGHT  REPLICAS   LEADS", "NODE", "ZONE"));
    for member in &change.nodes {
        let old = load(&change.before, &member.node);
        let new = change.after.as_ref().map(|after| load(after, &member.node));
        let both = |of: fn(&NodeLoad) -> usize| match new {
            Some(new) if of(&new) != of(&old) => format!("{} → {}", of(&old), of(&new)),
            _ => of(&old).to_string(),
        };
        let spec = &member.spec;
        let replicas = both(|load| load.replicas);
        let leads = both(|load| load.leads);
        line(
            out,
            &format!(
                "{:<name$}  {:<zone$}  {:>6}  {replicas:<9}  {leads}",
                spec.name, spec.zone, spec.weight
            ),
        );
    }
}

fn places(out: &mut String, change: &RingChange) {
    line(out, "SHARD  NODES (LEADER FIRST)");
    for (number, old) in change.before.shards.iter().enumerate() {
        let old = place(change, old);
        let new = change.after.as_ref().and_then(|after| after.shards.get(number));
        let new = new.map(|new| place(change, new)).filter(|new| *new != old);
        let arrow = new.map(|new| format!(" → {new}")).unwrap_or_default();
        let _ = writeln!(out, "{number:>5}  {old}{arrow}");
    }
}

/// Formats a shard's nodes: the leader first, then the followers in command-line order.
fn place(change: &RingChange, shard: &Placed) -> String {
    let mut all = shard.replicas.clone();
    all.sort_by_key(|node| (shard.leader != Some(*node), *node));
    all.iter().map(|node| change.name(*node)).collect::<Vec<_>>().join(" ")
}
