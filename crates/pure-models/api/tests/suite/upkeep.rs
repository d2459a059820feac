//! Tests alarm and compaction requests and responses.

use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv as words;
use api::etcd::kv::KvRequest;
use api::etcd::kv::response;
use api::etcd::maintenance::alarm;
use api::etcd::maintenance::alarm::AlarmOperation;
use base::{ClusterId, NodeId, Revision};
use etcd::{Alarm, AlarmChange, AlarmKind, Command, Compact, KvError, OpResult};
use proto::etcdserverpb::{AlarmRequest, AlarmResponse, CompactionRequest};

const HEADER: Header =
    Header { cluster_id: ClusterId(7), member_id: NodeId(2), revision: Revision(10), raft_term: 3 };

const GET: i32 = 0;
const ACTIVATE: i32 = 1;
const DEACTIVATE: i32 = 2;

fn reply(result: Result<OpResult, KvError>) -> etcd::Response {
    etcd::Response { revision: Revision(11), result }
}

fn requested(action: i32, alarm: i32) -> AlarmOperation {
    alarm::alarm(AlarmRequest { action, member_id: 4, alarm })
}

const FULL: Alarm = Alarm { member: 4, kind: AlarmKind::NoSpace };
const DAMAGED: Alarm = Alarm { member: 3, kind: AlarmKind::Corrupt };

fn shown(response: &AlarmResponse) -> Vec<(u64, i32)> {
    response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect()
}

#[test]
fn alarm_list_filters_by_type_and_covers_all_members() {
    assert_eq!(requested(GET, 0), AlarmOperation::List(None));
    assert_eq!(requested(GET, 1), AlarmOperation::List(Some(AlarmKind::NoSpace)));
    assert_eq!(requested(GET, 2), AlarmOperation::List(Some(AlarmKind::Corrupt)));
    let alarms = [FULL, DAMAGED];
    assert_eq!(shown(&alarm::listed(&alarms, None, HEADER)), [(4, 1), (3, 2)]);
    let corrupt = alarm::listed(&alarms, Some(AlarmKind::Corrupt), HEADER);
    assert_eq!(shown(&corrupt), [(3, 2)]);
    assert_eq!(corrupt.header.unwrap().revision, 10);
}

#[test]
fn alarm_is_activated_and_deactivated_for_the_given_member() {
    let change = |raise| AlarmOperation::Change(AlarmChange { alarm: FULL, raise });
    assert_eq!(requested(ACTIVATE, 1), change(true));
    assert_eq!(requested(DEACTIVATE, 1), change(false));
}

#[test]
fn unknown_alarm_action_or_type_is_a_no_op() {
    let pairs = [(ACTIVATE, 0), (DEACTIVATE, 0), (ACTIVATE, 3), (GET, -1), (3, 1), (-1, 0)];
    for (action, kind) in pairs {
        assert_eq!(requested(action, kind), AlarmOperation::Nothing, "{action} {kind}");
    }
}

#[test]
fn alarm_response_lists_the_changed_alarms() {
    let response = alarm::changed(reply(Ok(OpResult::Alarm(vec![FULL]))), HEADER).unwrap();
    assert_eq!(shown(&response), [(4, 1)]);
    assert_eq!(response.header.unwrap().revision, 11);
    let none = alarm::changed(reply(Ok(OpResult::Alarm(Vec::new()))), HEADER).unwrap();
    assert!(none.alarms.is_empty());
    let other = alarm::changed(reply(Ok(OpResult::Compact)), HEADER);
    assert_eq!(other, Err(Status::WRONG_RESPONSE));
}

#[test]
fn compaction_request_carries_revision_and_physical_flag() {
    for (revision, physical) in [(0, false), (7, true), (i64::MAX, false)] {
        let request = words::compact(CompactionRequest { revision, physical }).unwrap();
        let revision = Revision(revision as u64);
        assert_eq!(request, KvRequest::Write(Command::Compact(Compact { revision, physical })));
    }
}

#[test]
fn compaction_at_a_negative_revision_fails_as_compacted() {
    for revision in [-1, i64::MIN] {
        let rejected = words::compact(CompactionRequest { revision, physical: false });
        assert_eq!(rejected, Err(Status::COMPACTED));
    }
}

#[test]
fn compaction_response_carries_the_current_revision_or_an_etcd_error() {
    let response = response::compact(reply(Ok(OpResult::Compact)), HEADER).unwrap();
    assert_eq!(response.header.unwrap().revision, 11);
    let oldest = Revision(8);
    let compacted = response::compact(reply(Err(KvError::Compacted { oldest })), HEADER);
    assert_eq!(compacted, Err(Status::COMPACTED));
    let future = response::compact(reply(Err(KvError::FutureRevision)), HEADER);
    assert_eq!(future, Err(Status::FUTURE_REVISION));
    let other = response::compact(reply(Ok(OpResult::LeaseRevoke)), HEADER);
    assert_eq!(other, Err(Status::WRONG_RESPONSE));
}
