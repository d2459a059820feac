//! Tracks the addresses and progress of the other members, and verifies each process that claims to
//! be one of them.

use crate::action::{LogLevel, StartAction, StartProblem};
use crate::config::overlap;
use crate::context::StartContext;
use crate::message::{Announcement, CopyCheck, Credential, MemberAddress, are_valid};
use crate::record::KnownMember;
use crate::view::LaneView;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::{Lsn, NodeId, Time, mutant};
use core::fmt;
use core::time::Duration;
use metadata::member::Role;
use node::event::Progress;

/// How long a member stays reserved for the address of a process that may be about to be admitted.
/// This is twice as long as that process treats the response as valid.
const RESERVATION: Duration = Duration::from_secs(6);
/// How long a heartbeat or handshake counts as evidence that its sender is running.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(3);
/// How long a rejected copy is reported as a problem. The copy exits when it is rejected, so it
/// will not connect again.
const REPORT_TIME: Duration = Duration::from_secs(300);

/// The reason for rejecting a peer connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkRejection {
    /// One of the two nodes has not been admitted yet.
    Fenced,
    /// The two clusters have the same ID, but were bootstrapped separately.
    OtherIdentity,
    /// This node does not know its cluster's identity yet, and cannot accept one from a peer that
    /// has been wiped.
    UnknownIdentity,
    /// The peer expects a different data directory at this address.
    EarlierCluster,
    /// The peer is not the process that this node knows as that member.
    OtherProcess,
    /// This node is the only member of its cluster.
    Standalone,
    /// The peer's release is too old to take part in this cluster or in its migration.
    EarlierRelease,
}

impl fmt::Display for LinkRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fenced => "one of the two members is still waiting to be admitted",
            Self::OtherIdentity => "the peer belongs to another cluster with the same ID",
            Self::UnknownIdentity => {
                "this member cannot yet verify that the peer belongs to the same cluster"
            }
            Self::EarlierCluster => {
                "the peer expects a different data directory at this address, so it may belong \
                 to an earlier cluster with the same ID"
            }
            Self::OtherProcess => "another process is already running as that member",
            Self::Standalone => "this server is the only member of its cluster",
            Self::EarlierRelease => {
                "the peer runs an earlier release; restart it with this release and \
                 TRIMARAN_MIGRATE_DATA=true"
            }
        })
    }
}

/// The URLs that a process announced, and the time of its last query.
#[derive(Debug)]
struct LastCall {
    urls: Vec<String>,
    at: Time,
}

/// The in-memory state that this process keeps about one member.
#[derive(Debug, Default)]
struct TrackedPeer {
    /// The process that last responded at the member's address.
    process: Option<u64>,
    is_heard: bool,
    heard_at: Option<Time>,
    /// The last time a connection with the member was opened.
    linked_at: Option<Time>,
    /// True if the last probe of the member's address found a different node.
    is_displaced: bool,
    reservation: Option<LastCall>,
    /// The process that requested the reservation. It may still decide to keep its old address.
    reserved_by: u64,
    copy: Option<LastCall>,
}

/// Tracks the node's peers in memory. State that must survive a restart is kept in the record
/// instead.
#[derive(Debug, Default)]
pub(super) struct PeerTracker {
    members: BTreeMap<NodeId, TrackedPeer>,
}

impl PeerTracker {
    /// Updates the record from a new view of the lane.
    pub(super) fn on_view(&mut self, cx: &mut StartContext, view: &LaneView, me: NodeId) {
        // After a restart or the loss of the log, the record may be ahead of the metadata.
        if view.applied >= cx.record.applied && view.members.iter().any(|it| it.id == me) {
            follow_metadata(cx, view, me);
        }
        self.members.retain(|id, _| cx.record.members.contains_key(id));
        for (id, known) in cx.record.members.iter_mut().filter(|(id, _)| **id != me) {
            let link = view.links.get(id);
            let seen = self.members.entry(*id).or_default();
            let was_heard =
                core::mem::replace(&mut seen.is_heard, link.is_some_and(|it| it.is_heard));
            seen.heard_at = link.and_then(|it| it.heard_at);
            if seen.is_heard {
                seen.is_displaced = false;
            }
            // A handshake may have shown a later start than the last heartbeat.
            if let Some(progress) = link.and_then(|it| it.progress)
                && progress.start >= known.progress.start
                && (seen.is_heard
                    || was_heard
                    || progress.start == known.progress.start && progress.lsn > known.progress.lsn)
            {
                cx.is_dirty |= known.progress.start != progress.start;
                known.progress = progress;
            }
            let is_linked = link.is_some_and(|it| it.is_linked);
            if known.is_linked != is_linked {
                known.is_linked = is_linked;
                cx.is_dirty = true;
            }
        }
    }

    /// Handles the result of probing `url`. `probe` is the node that responded, or `None` if the
    /// connection was refused.
    pub(super) fn on_probe(&mut self, cx: &StartContext, url: &String, probe: Option<NodeId>) {
        for (id, seen) in &mut self.members {
            if cx.record.members.get(id).is_some_and(|it| it.urls().contains(url)) {
                seen.is_displaced = probe.is_some_and(|it| it != *id);
            }
        }
    }

    /// Checks an announcement against what is known about the member. If the member has already
    /// been admitted at a new address, switches to that address.
    pub(super) fn check(
        &mut self,
        cx: &mut StartContext,
        announcement: &Announcement,
        process: u64,
        credential: Credential<'_>,
        is_current: bool,
    ) -> CopyCheck {
        let known = cx
            .record
            .members
            .get(&announcement.node)
            .filter(|it| it.has_disk(announcement.incarnation));
        let Some(known) = known else { return CopyCheck::Unknown };
        let urls = &announcement.address.urls;
        let configured = cx.configured_for(&known.name);
        let named = urls.iter().filter(|url| configured.contains(url));
        let is_member = known.urls().iter().chain(named).any(|url| credential(url));
        // No connection could be opened at an address that the certificate is not valid for.
        if !is_member || !urls.iter().any(|url| credential(url)) {
            return CopyCheck::Untrusted;
        }
        let seen = self.members.entry(announcement.node).or_default();
        // A query that was sent before the process was admitted can arrive after it has connected.
        if announcement.is_moving && seen.process == Some(process) && overlap(known.urls(), urls) {
            return CopyCheck::NoObjection;
        }
        let call = LastCall { urls: urls.clone(), at: cx.now };
        if let Some(check) = objection(known, announcement) {
            seen.copy = Some(call);
            return check;
        }
        if !announcement.is_moving {
            if !seen.is_reserved_against(urls, process, cx.now) {
                follow_announcement(cx, announcement);
            }
            return CopyCheck::NoObjection;
        }
        if mutant!(RunningOriginalIgnored, seen.is_heard, false) {
            // A process that has exited can still appear to be alive if the election timeout is
            // long, or if this node's lane is stalled.
            if seen.heard_at.is_none_or(|at| cx.now.since(at) > HEARTBEAT_AGE_MAX) {
                return CopyCheck::Reserved;
            }
            if announcement.is_contested {
                seen.copy = Some(call);
            }
            return CopyCheck::Running;
        }
        // A process that has just connected can vote before its first heartbeat is seen here.
        let has_new_link = seen.linked_at.is_some_and(|at| cx.now.since(at) < HEARTBEAT_AGE_MAX);
        if has_new_link || seen.is_reserved_against(urls, process, cx.now) {
            return CopyCheck::Reserved;
        }
        seen.reservation = Some(call);
        seen.reserved_by = process;
        let has_left = seen.is_displaced || !overlap(&configured, known.urls());
        let is_updated = overlap(known.urls(), urls) && known.since >= announcement.address.since;
        if is_updated || overlap(&configured, urls) && has_left {
            CopyCheck::Expected
        } else if known.progress.start == 0 && announcement.progress.start > 0 && !is_current {
            CopyCheck::Unknown
        } else {
            CopyCheck::NoObjection
        }
    }

    /// Decides whether to accept a connection with a process from this cluster. `is_dialled` is
    /// true if this node opened the connection.
    pub(super) fn on_link(
        &mut self,
        cx: &mut StartContext,
        announcement: &Announcement,
        process: u64,
        is_dialled: bool,
    ) -> Result<(), LinkRejection> {
        // Accept a member with a different incarnation. The lane will have it replaced.
        let known = cx
            .record
            .members
            .get_mut(&announcement.node)
            .filter(|it| it.has_disk(announcement.incarnation));
        let Some(known) = known else { return Ok(()) };
        let seen = self.members.entry(announcement.node).or_default();
        let is_second =
            !is_dialled && known.is_linked && seen.process.is_some_and(|it| it != process);
        if is_second
            || objection(known, announcement).is_some()
            || seen.is_reserved_against(&announcement.address.urls, process, cx.now)
        {
            return Err(LinkRejection::OtherProcess);
        }
        seen.linked_at = Some(cx.now);
        if is_dialled && seen.process.replace(process) != Some(process) {
            known.progress = announcement.progress;
            seen.reservation = None;
            cx.is_dirty = true;
        }
        follow_announcement(cx, announcement);
        Ok(())
    }

    /// Records that another process has claimed to be this member.
    pub(super) fn on_own_copy(&mut self, announcement: &Announcement, now: Time) {
        self.members.entry(announcement.node).or_default().copy =
            Some(LastCall { urls: announcement.address.urls.clone(), at: now });
    }

    /// Reports the copies that have recently contacted this node.
    pub(super) fn problems(&self, cx: &StartContext) -> Vec<StartProblem> {
        let mut problems = Vec::new();
        for (id, known) in &cx.record.members {
            let copy = self.members.get(id).and_then(|it| it.copy.as_ref());
            if let Some(LastCall { urls, .. }) = copy.filter(|it| cx.now.since(it.at) < REPORT_TIME)
            {
                problems.push(StartProblem {
                    what: format!(
                        "a copy of the data directory of {} was started at {}, and this member \
                         rejected it",
                        known.name,
                        urls.join(",").escape_debug()
                    ),
                    hint: "stop that process if it is still running, and do not use that \
                         directory again"
                        .into(),
                });
            }
        }
        problems
    }
}

impl TrackedPeer {
    fn is_reserved_against(&self, urls: &[String], process: u64, now: Time) -> bool {
        process != self.reserved_by
            && self
                .reservation
                .as_ref()
                .is_some_and(|it| it.urls != urls && now.since(it.at) < RESERVATION)
    }
}

/// Returns the evidence that a process is running on a copy of the data directory, if there is any.
/// A process at the member's known address is checked by its consensus groups instead.
fn objection(known: &KnownMember, announcement: &Announcement) -> Option<CopyCheck> {
    let is_elsewhere = !overlap(known.urls(), &announcement.address.urls);
    let mut remembered = known.progress;
    if remembered.start < announcement.repaired_at {
        remembered.lsn = Lsn::ZERO;
    }
    if announcement.is_moving {
        is_behind(announcement.progress, remembered).then_some(CopyCheck::Stale)
    } else if is_elsewhere && announcement.address.since < known.since {
        Some(CopyCheck::Superseded)
    } else {
        // Other peers have already admitted the process. If it is at its known address, this node
        // may have seen later progress from it since.
        let is_news =
            is_elsewhere && announcement.address.since > known.since.max(known.progress.start);
        (is_news && is_behind(announcement.arrived, remembered)).then_some(CopyCheck::Stale)
    }
}

/// Returns true if either component of `own` is lower than the remembered value. Both must be
/// checked, because starting a copy in isolation raises only one of them.
fn is_behind(own: Progress, remembered: Progress) -> bool {
    let is_behind = own.lsn < remembered.lsn || own.start > 0 && own.start < remembered.start;
    mutant!(StaleCopyAdmitted, is_behind, false)
}

/// Switches to the address in an announcement. The address is also kept outside the metadata if
/// necessary, because a node that is catching up replays the earlier addresses of its peers, and
/// would otherwise lose contact with them.
fn follow_announcement(cx: &mut StartContext, announcement: &Announcement) {
    let is_unrecorded = !announcement.is_recorded || announcement.applied > cx.record.applied;
    follow(cx, announcement.node, &announcement.address, is_unrecorded);
}

/// Uses the given address for a member from now on, unless a more recent one is known.
pub(super) fn follow(
    cx: &mut StartContext,
    node: NodeId,
    address: &MemberAddress,
    is_unrecorded: bool,
) {
    let Some(known) = cx.record.members.get_mut(&node) else { return };
    // If the start numbers are equal, the metadata takes precedence, because `member update` does
    // not assign a new start number.
    let is_pending = is_unrecorded || !known.moved_to.is_empty();
    let is_later = address.since > known.since || address.since == known.since && is_pending;
    if !is_later || !are_valid(&address.urls) {
        return;
    }
    cx.is_dirty |= known.since != address.since;
    known.since = address.since;
    if known.urls() != address.urls {
        known.moved_to.clone_from(&address.urls);
        let line = format!("member {} has moved to {}", known.name, address.urls.join(","));
        cx.log(LogLevel::Info, line);
        cx.is_dirty = true;
        cx.out.push(StartAction::Redial);
    }
}

fn follow_metadata(cx: &mut StartContext, view: &LaneView, me: NodeId) {
    let mut members = BTreeMap::new();
    for member in &view.members {
        let mut known = cx.record.members.get(&member.id).cloned().unwrap_or_default();
        let is_updated = member.id != me && known.recorded != member.peer_urls;
        if view.is_current && (known.moved_to == member.peer_urls || is_updated) {
            known.moved_to.clear();
        }
        known.name.clone_from(&member.name);
        known.recorded.clone_from(&member.peer_urls);
        known.is_voter = member.role == Role::Voter;
        known.incarnation = view.incarnations.get(&member.id).copied();
        members.insert(member.id, known);
    }
    if members != cx.record.members {
        cx.record.members = members;
        cx.record.applied = view.applied;
        cx.is_dirty = true;
        cx.out.push(StartAction::Redial);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::StartConfig;
    use crate::context::ProcessIdentity;
    use crate::record::StartRecord;

    const PEER: NodeId = NodeId(2);

    /// Checks the announcement of a moved directory with start number 7 and LSN 10, four seconds
    /// after time zero.
    fn check(remembered: Progress, repaired_at: u64, tracked: TrackedPeer) -> CopyCheck {
        let known = KnownMember {
            recorded: vec!["http://old:1".into()],
            progress: remembered,
            ..KnownMember::default()
        };
        let record = StartRecord { members: [(PEER, known)].into(), ..StartRecord::default() };
        let process = ProcessIdentity { nonce: 1, wall_ms: 1 };
        let mut cx = StartContext::new(StartConfig::default(), process, record, at(4));
        let announcement = Announcement {
            cluster: base::ClusterId(1),
            node: PEER,
            incarnation: base::Incarnation(1),
            progress: Progress { start: 7, lsn: Lsn(10) },
            address: MemberAddress { urls: vec!["http://new:1".into()], since: 0 },
            arrived: Progress::default(),
            repaired_at,
            is_recorded: true,
            applied: base::Index(1),
            is_moving: true,
            is_contested: false,
        };
        PeerTracker { members: [(PEER, tracked)].into() }.check(
            &mut cx,
            &announcement,
            2,
            &|_| true,
            true,
        )
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn lsn_from_before_a_log_repair_is_not_evidence_of_a_copy() {
        let remembered = Progress { start: 5, lsn: Lsn(99) };
        assert_eq!(check(remembered, 6, TrackedPeer::default()), CopyCheck::NoObjection);
        assert_eq!(check(remembered, 5, TrackedPeer::default()), CopyCheck::Stale);
    }

    /// Regression test: a copy was admitted at the same moment that the real member reconnected.
    #[test]
    fn a_new_link_delays_a_move() {
        let tracked = TrackedPeer { linked_at: Some(at(4)), ..TrackedPeer::default() };
        assert_eq!(check(Progress::default(), 0, tracked), CopyCheck::Reserved);
    }

    #[test]
    fn old_heartbeat_delays_a_move_without_rejecting_it() {
        let heard = |seconds| TrackedPeer {
            is_heard: true,
            heard_at: Some(at(seconds)),
            ..TrackedPeer::default()
        };
        assert_eq!(check(Progress::default(), 0, heard(3)), CopyCheck::Running);
        assert_eq!(check(Progress::default(), 0, heard(0)), CopyCheck::Reserved);
    }
}
