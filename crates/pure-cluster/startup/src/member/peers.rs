//! Remembers where the other members are and how far they have come, and judges who claims to be one of them.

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

/// For how long a member is reserved for the address of a process that may be admitted. It is twice the time for which
/// that process counts the answer.
const RESERVATION: Duration = Duration::from_secs(6);
/// For how long a heartbeat or a handshake shows that its process runs.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(3);
/// For how long a copy is reported. It has ended, so it does not call again.
const REPORT_TIME: Duration = Duration::from_secs(300);

/// Why two processes have no link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkRefusal {
    /// One of them is not admitted.
    Fenced,
    /// Their clusters have the same id, and were founded apart.
    OtherIdentity,
    /// This node has yet to learn its cluster's identity, and cannot take it from an emptied peer.
    UnknownIdentity,
    /// The other one expects another disk here.
    EarlierCluster,
    /// The other one is not the process that this node takes for that member.
    OtherProcess,
    /// This node is the only member.
    Standalone,
}

impl fmt::Display for LinkRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fenced => "one of the two nodes waits to be admitted",
            Self::OtherIdentity => "it belongs to another cluster with the same id",
            Self::UnknownIdentity => "this node cannot tell yet whether it belongs to the same cluster",
            Self::EarlierCluster => "it expects another disk here, so it may belong to an earlier cluster with the same id",
            Self::OtherProcess => "another process runs as that member",
            Self::Standalone => "this node is the only member of its cluster",
        })
    }
}

/// An address from which a process has called.
#[derive(Debug)]
struct LastCall {
    urls: Vec<String>,
    at: Time,
}

/// What this process has seen of one member.
#[derive(Debug, Default)]
struct TrackedPeer {
    /// The process that has last answered where the member is dialled.
    process: Option<u64>,
    is_heard: bool,
    heard_at: Option<Time>,
    /// When a link with it was last opened.
    linked_at: Option<Time>,
    /// Whether another node was last found at its address.
    is_displaced: bool,
    reservation: Option<LastCall>,
    /// The process that has asked for it, and may still decide to stay where it was.
    reserved_by: u64,
    copy: Option<LastCall>,
}

/// The part of a node that watches its peers. What must outlast the process is in the record.
#[derive(Debug, Default)]
pub(super) struct PeerTracker {
    members: BTreeMap<NodeId, TrackedPeer>,
}

impl PeerTracker {
    /// Brings the record up to date.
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

    /// A question at this URL has found another node, or `None` and a refused connection.
    pub(super) fn on_probe(&mut self, cx: &StartContext, url: &String, probe: Option<NodeId>) {
        for (id, seen) in &mut self.members {
            if cx.record.members.get(id).is_some_and(|it| it.urls().contains(url)) {
                seen.is_displaced = probe.is_some_and(|it| it != *id);
            }
        }
    }

    /// Judges an announcement, and follows a member that was admitted at a new address.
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
        // No link could open at an address that the certificate does not cover.
        if !is_member || !urls.iter().any(|url| credential(url)) {
            return CopyCheck::Untrusted;
        }
        let seen = self.members.entry(announcement.node).or_default();
        // A question from before its admission may arrive after its link.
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
            // With a long election timeout, or while this node's lane hangs, a process that has ended still counts as heard.
            if seen.heard_at.is_none_or(|at| cx.now.since(at) > HEARTBEAT_AGE_MAX) {
                return CopyCheck::Reserved;
            }
            if announcement.is_contested {
                seen.copy = Some(call);
            }
            return CopyCheck::Running;
        }
        // A process that has just opened a link may vote before its first heartbeat is seen here.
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

    /// Decides on a link with a process of this cluster. `is_dialled` says that this node has opened it.
    pub(super) fn on_link(
        &mut self,
        cx: &mut StartContext,
        announcement: &Announcement,
        process: u64,
        is_dialled: bool,
    ) -> Result<(), LinkRefusal> {
        // The lane has a member with another disk replaced.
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
            return Err(LinkRefusal::OtherProcess);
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

    /// Another process has called as this node itself.
    pub(super) fn on_own_copy(&mut self, announcement: &Announcement, now: Time) {
        self.members.entry(announcement.node).or_default().copy =
            Some(LastCall { urls: announcement.address.urls.clone(), at: now });
    }

    /// The copies that have called lately.
    pub(super) fn problems(&self, cx: &StartContext) -> Vec<StartProblem> {
        let mut problems = Vec::new();
        for (id, known) in &cx.record.members {
            let copy = self.members.get(id).and_then(|it| it.copy.as_ref());
            if let Some(LastCall { urls, .. }) = copy.filter(|it| cx.now.since(it.at) < REPORT_TIME)
            {
                problems.push(StartProblem {
                    what: format!("a copy of the data directory of {} was started at {}, and this member refuses it", known.name, urls.join(",").escape_debug()),
                    remedy: "stop that process if it still runs, and do not start it on that directory again".into(),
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

/// What shows that a process runs on a copy. One at the known address is judged by its groups instead.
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
        // Other peers have admitted it. This node may have heard it since, if it is at its known address.
        let is_news =
            is_elsewhere && announcement.address.since > known.since.max(known.progress.start);
        (is_news && is_behind(announcement.arrived, remembered)).then_some(CopyCheck::Stale)
    }
}

/// A start in isolation raises only one of the two numbers, so each must hold.
fn is_behind(own: Progress, remembered: Progress) -> bool {
    let is_behind = own.lsn < remembered.lsn || own.start > 0 && own.start < remembered.start;
    mutant!(StaleCopyAdmitted, is_behind, false)
}

/// A node that catches up passes through the earlier addresses of its peers, and would lose them there.
fn follow_announcement(cx: &mut StartContext, announcement: &Announcement) {
    let is_unrecorded = !announcement.is_recorded || announcement.applied > cx.record.applied;
    follow(cx, announcement.node, &announcement.address, is_unrecorded);
}

/// Dials a member at this address from now on, unless a later one is known.
pub(super) fn follow(
    cx: &mut StartContext,
    node: NodeId,
    address: &MemberAddress,
    is_unrecorded: bool,
) {
    let Some(known) = cx.record.members.get_mut(&node) else { return };
    // With equal numbers the metadata decides, because `member update` gives no new one.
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

    /// Checks a directory at start 7 and position 10 that has moved, four seconds after time zero.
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
    fn a_position_from_before_the_repair_of_a_log_shows_no_copy() {
        let remembered = Progress { start: 5, lsn: Lsn(99) };
        assert_eq!(check(remembered, 6, TrackedPeer::default()), CopyCheck::NoObjection);
        assert_eq!(check(remembered, 5, TrackedPeer::default()), CopyCheck::Stale);
    }

    /// A copy was admitted in the moment in which its member came back.
    #[test]
    fn a_new_link_delays_a_move() {
        let tracked = TrackedPeer { linked_at: Some(at(4)), ..TrackedPeer::default() };
        assert_eq!(check(Progress::default(), 0, tracked), CopyCheck::Reserved);
    }

    #[test]
    fn an_old_heartbeat_delays_a_move_and_does_not_refuse_it() {
        let heard = |seconds| TrackedPeer {
            is_heard: true,
            heard_at: Some(at(seconds)),
            ..TrackedPeer::default()
        };
        assert_eq!(check(Progress::default(), 0, heard(3)), CopyCheck::Running);
        assert_eq!(check(Progress::default(), 0, heard(0)), CopyCheck::Reserved);
    }
}
