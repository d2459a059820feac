//! Converts rebuilds and their plans to and from the messages of the Keyspaces service.

use api::etcd::error::Status;
use base::{GroupId, NodeId};
use metadata::rebuild::{LostShard, Rebuild, RebuildKind, RebuildPlan, RebuildStage};
use proto::trimaranpb as wire;
use wire::rebuild::Stage;
use wire::rebuild_plan::Kind;

pub(super) fn plan_from_wire(plan: wire::RebuildPlan) -> Result<RebuildPlan, Status> {
    let given = |number: u64| Some(number).filter(|it| *it > 0);
    let lost = |it: &wire::LostShard| LostShard {
        group: GroupId(it.group),
        survivor: given(it.survivor).map(NodeId),
        is_uploaded: it.uploaded,
    };
    Ok(RebuildPlan {
        kind: match Kind::try_from(plan.kind).map_err(|_| Status::UNKNOWN_METHOD)? {
            Kind::Reshape => RebuildKind::Reshape,
            Kind::Restore => RebuildKind::Restore,
            Kind::Recover => RebuildKind::Recover,
        },
        replaces: given(plan.replaces).map(GroupId),
        upload: given(plan.upload),
        backup_revision: plan.backup_revision,
        quota: given(plan.quota),
        lost: plan.lost.iter().map(lost).collect(),
        removed: plan.removed.into_iter().map(NodeId).collect(),
        non_voting: plan.non_voting.into_iter().map(NodeId).collect(),
        margin: plan.margin,
        lock_delay_ms: plan.lock_delay_ms,
    })
}

fn plan_to_wire(plan: RebuildPlan) -> wire::RebuildPlan {
    let kind = match plan.kind {
        RebuildKind::Reshape => Kind::Reshape,
        RebuildKind::Restore => Kind::Restore,
        RebuildKind::Recover => Kind::Recover,
    };
    let lost = |it: &LostShard| wire::LostShard {
        group: it.group.0,
        survivor: it.survivor.map_or(0, |node| node.0),
        uploaded: it.is_uploaded,
    };
    wire::RebuildPlan {
        kind: kind.into(),
        replaces: plan.replaces.map_or(0, |it| it.0),
        upload: plan.upload.unwrap_or(0),
        backup_revision: plan.backup_revision,
        quota: plan.quota.unwrap_or(0),
        lost: plan.lost.iter().map(lost).collect(),
        removed: plan.removed.iter().map(|it| it.0).collect(),
        non_voting: plan.non_voting.iter().map(|it| it.0).collect(),
        margin: plan.margin,
        lock_delay_ms: plan.lock_delay_ms,
    }
}

pub(crate) fn to_wire(rebuild: Rebuild) -> wire::Rebuild {
    let (stage, reason) = match rebuild.stage {
        RebuildStage::Uploading => (Stage::Uploading, None),
        RebuildStage::Syncing | RebuildStage::Copying => (Stage::Copying, None),
        RebuildStage::Switched => (Stage::Switched, None),
        RebuildStage::Done => (Stage::Done, None),
        RebuildStage::Cancelled(reason) => (Stage::Cancelled, Some(reason.to_string())),
    };
    let online = rebuild.online.map(|it| wire::OnlineCopy {
        round: it.round,
        backlog: it.backlog,
        is_paused: matches!(rebuild.stage, RebuildStage::Copying | RebuildStage::Switched),
        pause_ms: it.pause_ms,
    });
    wire::Rebuild {
        online,
        id: rebuild.id.0,
        name: rebuild.name,
        plan: Some(plan_to_wire(rebuild.plan)),
        stage: stage.into(),
        reason: reason.unwrap_or_default(),
        copied: rebuild.progress.items,
        total: rebuild.progress.total,
        first_group: rebuild.first_group.0,
        highest_revision: rebuild.highest_revision,
    }
}
