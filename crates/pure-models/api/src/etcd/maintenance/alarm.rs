//! Translates the alarm RPCs of the Maintenance service.

use crate::etcd::error::Status;
use crate::etcd::header::Header;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use etcd::{Alarm, AlarmChange, AlarmKind, OpResult};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;

/// A parsed `Alarm` request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlarmOperation {
    /// List the active alarms of all members. [`listed`] filters them by the given kind.
    List(Option<AlarmKind>),
    /// Raise or clear an alarm through the log.
    Change(AlarmChange),
    /// The alarm or action is unknown. The request succeeds but has no effect.
    Nothing,
}

/// Parses an `Alarm` request.
#[must_use]
pub fn alarm(request: wire::AlarmRequest) -> AlarmOperation {
    let kind = match AlarmType::try_from(request.alarm) {
        Ok(AlarmType::None) => None,
        Ok(AlarmType::Nospace) => Some(AlarmKind::NoSpace),
        Ok(AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
        Err(_) => return AlarmOperation::Nothing,
    };
    let change = |raise| match kind {
        Some(kind) => {
            let alarm = Alarm { member: request.member_id, kind };
            AlarmOperation::Change(AlarmChange { alarm, raise })
        }
        None => AlarmOperation::Nothing,
    };
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => AlarmOperation::List(kind),
        Ok(AlarmAction::Activate) => change(true),
        Ok(AlarmAction::Deactivate) => change(false),
        Err(_) => AlarmOperation::Nothing,
    }
}

/// Builds a response that lists the active alarms.
#[must_use]
pub fn listed(alarms: &[Alarm], kind: Option<AlarmKind>, header: Header) -> wire::AlarmResponse {
    let wanted = |alarm: &&Alarm| kind.is_none_or(|kind| alarm.kind == kind);
    to_wire(alarms.iter().filter(wanted), header)
}

/// Builds the response to an alarm change, which lists the alarms that were raised or cleared.
pub fn changed(response: etcd::Response, header: Header) -> Result<wire::AlarmResponse, Status> {
    match response.result? {
        OpResult::Alarm(alarms) => Ok(to_wire(alarms.iter(), header.at(response.revision))),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// Formats an alarm for the error list in a `Status` response.
#[must_use]
pub(crate) fn text(alarm: &Alarm) -> String {
    format!("memberID:{} alarm:{}", alarm.member, word(alarm.kind))
}

/// Returns the name of an alarm kind, as shown in health checks and alarm lists.
#[must_use]
pub fn word(kind: AlarmKind) -> &'static str {
    name(kind).as_str_name()
}

fn to_wire<'a>(alarms: impl Iterator<Item = &'a Alarm>, header: Header) -> wire::AlarmResponse {
    let alarms: Vec<_> = alarms
        .map(|alarm| wire::AlarmMember { member_id: alarm.member, alarm: name(alarm.kind).into() })
        .collect();
    wire::AlarmResponse { header: Some(header.wire()), alarms }
}

const fn name(kind: AlarmKind) -> AlarmType {
    match kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    }
}
