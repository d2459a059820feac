//! Tests alarms and duplicate commands.

use crate::build::{Keyspace, all, delete, one, op_delete, op_put, put, query, txn};
use crate::shortcuts::{Shortcuts, encode};
use base::Revision;
use base::limits::ALARMS_MAX;
use etcd::cost;
use etcd::{
    Alarm, AlarmChange, AlarmKind, Command, Compact, KvError, LeaseGrant, OpResult, Response,
};
use model::{BadRequest, Envelope, RequestError};

fn change(keyspace: &mut Keyspace, kind: AlarmKind, raise: bool) -> Vec<Alarm> {
    let alarm = Alarm { member: 3, kind };
    match keyspace.apply(&Command::Alarm(AlarmChange { alarm, raise })).result {
        Ok(OpResult::Alarm(alarms)) => alarms,
        other => panic!("{other:?}"),
    }
}

fn compact(revision: u64) -> Command {
    Command::Compact(Compact { revision: Revision(revision), physical: false })
}

#[test]
fn nospace_alarm_rejects_only_commands_that_need_space() {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "1")]);
    keyspace.apply(&Command::LeaseGrant(LeaseGrant { id: 1, ttl_s: 1 }));
    assert_eq!(change(&mut keyspace, AlarmKind::NoSpace, true).len(), 1);
    let grant = Command::LeaseGrant(LeaseGrant { id: 2, ttl_s: 1 });
    let writes = txn([op_delete(one("a")), etcd::TxnOp::Txn(txn([op_put("c", "1")]))]);
    for command in [Command::Put(put("a", "2")), Command::Txn(writes), grant] {
        let before = keyspace.0.summary().bytes;
        assert_eq!(keyspace.apply(&command).result, Err(KvError::NoSpace), "{command:?}");
        assert_eq!(keyspace.0.summary().bytes, before);
        assert!(cost(&command) > 0);
    }
    assert_eq!(keyspace.range(&query(all())).count, 2, "reads go on");
    let frees = [
        Command::Txn(txn([op_delete(one("a"))])),
        Command::DeleteRange(delete(all())),
        compact(4),
        Command::LeaseRevoke { id: 1 },
    ];
    for command in frees {
        assert!(keyspace.apply(&command).result.is_ok(), "{command:?}");
        assert_eq!(cost(&command), 0);
    }
    assert_eq!(keyspace.0.summary().alarms.len(), 1);
    assert_eq!(change(&mut keyspace, AlarmKind::NoSpace, false).len(), 1);
    assert_eq!(change(&mut keyspace, AlarmKind::NoSpace, false), [], "it has fallen before");
    assert!(keyspace.put(put("a", "2")).result.is_ok());
}

/// All alarms are stored in one checkpoint chunk. Without a limit, a client could invent members
/// until the chunk is too large to write.
#[test]
fn number_of_stored_alarms_is_bounded() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    for kind in [AlarmKind::NoSpace, AlarmKind::Corrupt] {
        for member in 0..2 * ALARMS_MAX as u64 {
            let change = AlarmChange { alarm: Alarm { member, kind }, raise: true };
            assert!(keyspace.apply(&Command::Alarm(change)).result.is_ok());
        }
    }
    assert_eq!(keyspace.0.summary().alarms.len(), 2 * ALARMS_MAX);
    assert_eq!(keyspace.put(put("a", "2")).result, Err(KvError::Corrupt));
}

#[test]
fn corrupt_alarm_rejects_all_writes() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    change(&mut keyspace, AlarmKind::Corrupt, true);
    for command in [
        Command::Put(put("a", "2")),
        Command::DeleteRange(delete(all())),
        compact(2),
        Command::LeaseRevoke { id: 1 },
    ] {
        assert_eq!(keyspace.apply(&command).result, Err(KvError::Corrupt), "{command:?}");
    }
    change(&mut keyspace, AlarmKind::Corrupt, false);
    assert!(keyspace.delete(delete(all())).result.is_ok());
}

#[test]
fn txn_space_estimate_uses_the_larger_branch() {
    let one = cost(&Command::Put(put("key", "value")));
    assert_eq!(one, 256 + 3 + 5);
    let mut both = txn([op_put("key", "value")]);
    both.failure = vec![op_put("key", "value"), op_put("kez", "value")];
    assert_eq!(cost(&Command::Txn(both)), 2 * one);
}

fn write(
    keyspace: &mut Keyspace,
    client: u64,
    sequence: u64,
    value: &str,
) -> Result<Response, RequestError> {
    let sequence = Some((client, sequence));
    let body =
        encode(&Envelope { sequence, ..Envelope::default() }, &Command::Put(put("a", value)));
    let response = keyspace.0.run(0, &body);
    keyspace.0.validate();
    response
}

#[test]
fn retry_returns_the_cached_response_and_is_applied_once() {
    let mut keyspace = Keyspace::new();
    let first = write(&mut keyspace, 7, 1, "1");
    keyspace.put(put("a", "2"));
    let hash = keyspace.0.hash();
    assert_eq!(write(&mut keyspace, 7, 1, "1"), first, "with the revision of then");
    assert_eq!(keyspace.0.hash(), hash);
    assert_eq!(keyspace.get("a").unwrap().value, "2");
    assert_eq!(write(&mut keyspace, 7, 3, "3"), Err(BadRequest::SequenceGap.into()));
    assert!(write(&mut keyspace, 7, 2, "3").unwrap().result.is_ok());
    assert_eq!(write(&mut keyspace, 7, 1, "1"), Err(BadRequest::SequenceOld.into()));
    assert_eq!(keyspace.get("a").unwrap().value, "3");
    assert_ne!(keyspace.0.hash(), hash);
}

#[test]
fn retry_of_a_rejected_write_returns_the_cached_error() {
    let mut keyspace = Keyspace::new();
    change(&mut keyspace, AlarmKind::NoSpace, true);
    let rejected = write(&mut keyspace, 7, 1, "1");
    assert_eq!(rejected.clone().unwrap().result, Err(KvError::NoSpace));
    change(&mut keyspace, AlarmKind::NoSpace, false);
    assert_eq!(write(&mut keyspace, 7, 1, "1"), rejected);
}
