//! Creates the data directory for a single-node cluster from the surviving states.

use super::best::BestCopies;
use super::copy::GroupCopy;
use super::report::{RescueError, RescueOptions, Rescued};
use super::survivor::Survivor;
use crate::import::{ImportError, NewDirectory, NewReplica};
use alloc::string::ToString;
use alloc::vec::Vec;
use base::prng::Prng;
use base::{ClusterId, GroupId, Incarnation, NodeId};
use consensus::members::Members;
use consensus::quorum::Voters;
use journal::disk::Disk;
use journal::identity;
use journal::record::Owner;
use metadata::bootstrap::Bootstrap;
use metadata::member::Member;
use metadata::state::Metadata;
use metadata::token::ClusterToken;
use model::chunk::layout::ValueLayout;
use node::lane::boot::new_identity;
use node::state::machine::GroupMachine;

/// Writes the most recent states from `survivors` to `disk`, which must be empty.
pub fn make(
    disk: &mut dyn Disk,
    survivors: &[Survivor],
    options: &RescueOptions,
) -> Result<Rescued, RescueError> {
    let best = BestCopies::of(survivors)?;
    let mut prng = Prng::new(options.seed);
    let mut draw = || prng.next().max(1);
    let cluster = ClusterId(draw());
    let node = NodeId(draw());
    let incarnation = Incarnation(draw());
    let owner = Owner { cluster, node, incarnation };
    let me = Member::new(node, options.member.name.clone(), options.member.peer_urls.clone());
    let protocol = best.protocol;
    let mut metadata = best.metadata()?.clone().rescued(me.clone());
    if best.has_lost_protection() {
        metadata.close();
    }
    let directory = NewDirectory::begin(disk, owner, options.master_keys.as_ref())?;
    let members = Members::new(Voters::majority([node]));
    let mut copies = best.groups;
    for keyspace in metadata.keyspaces().all() {
        for shard in &keyspace.shards {
            // Even if no copy of a shard survived, clients may have seen its revisions. Create an
            // empty copy so that its revision is raised too.
            let none = || GroupCopy::empty(shard.group, keyspace.service, keyspace.protocol);
            copies.entry(shard.group).or_insert_with(none);
        }
    }
    let mut groups = Vec::new();
    for (group, copy) in copies {
        let since = metadata.keyspaces().shard(group).and_then(|shard| shard.since(node));
        let incarnation = since.map_or(incarnation, |since| Incarnation(since.0));
        if group > GroupId::DEFAULT && metadata.keyspaces().shard(group).is_none() {
            continue; // the shard was deleted or belongs to an unknown keyspace
        }
        let service = metadata.keyspaces().of_shard(group).map(|keyspace| keyspace.service);
        // Index zero means "no checkpoint", so an unused group starts at the next index.
        let copy = match copy.is_untouched() {
            true => GroupCopy::empty(group, service.unwrap_or_default(), copy.protocol),
            false => copy,
        };
        let machine = new_state(&copy, &metadata, options)?;
        let members = match metadata.keyspaces().shard(group) {
            Some(_) => members.clone().since(incarnation.0),
            None => members.clone(),
        };
        let mut replica = NewReplica::new(group, copy.protocol, copy.place.index, incarnation);
        let contents = &mut replica.contents;
        contents.log_time = copy.log_time;
        contents.service = machine.kind().map_or(0, |it| it as u8);
        contents.members = members.encode();
        let load = |needs| copy.load(needs);
        directory.write_checkpoint(disk, machine.freeze(), contents, ValueLayout::whole, load)?;
        groups.push(replica);
    }
    directory.begin_log(disk, options.segment_bytes, &groups)?;
    let old = survivors.first().map(Survivor::cluster).unwrap_or_default();
    let bootstrap = Bootstrap {
        token: ClusterToken::Recovered { cluster: old.to_string() }.to_string(),
        protocol,
        members: Vec::from([me]),
        voters: Voters::majority([]),
        joined: Some(cluster),
    };
    let identity = new_identity(owner, &options.member.name, &bootstrap);
    identity::store(disk, &identity).map_err(ImportError::Identity)?;
    Ok(Rescued { cluster, node })
}

/// Returns the state that a group starts with in the new cluster.
fn new_state(
    copy: &GroupCopy,
    metadata: &Metadata,
    options: &RescueOptions,
) -> Result<GroupMachine, RescueError> {
    let mut machine = copy.machine.clone();
    let Some(state) = machine.service_mut() else {
        return Ok(GroupMachine::Metadata(metadata.clone()));
    };
    if copy.skipped_writes > 0 && !options.drops_lost_values {
        return Err(RescueError::LostValue { node: copy.node().into() });
    }
    state.raise(options.bump.amount(state.revision().0).map_err(ImportError::Bump)?);
    if options.drops_lost_values {
        copy.drop_lost_values(state);
    }
    Ok(machine)
}
