//! Formats the responses to membership changes.

use super::{cluster, fields};
use crate::print::format::{Format, Lines, Printer};
use crate::print::object::Json;
use client::wire::{Member, MemberAddResponse, MemberListResponse, ResponseHeader};
use prost::Message;
use std::fmt::Write;

/// Formats the new member and the environment variables needed to start it.
pub(crate) fn added(printer: Printer, name: &str, response: &MemberAddResponse) -> Vec<u8> {
    let member = response.member.clone().unwrap_or_default();
    let verb = if member.is_learner { "added as learner to" } else { "added to" };
    match printer.format {
        Lines::Json => {
            let object = |member| cluster::member_json(member, printer.hex);
            return cluster::header_json(response.header.as_ref(), printer.hex)
                .with("member", object(&member))
                .omit_empty("members", Json::list(response.members.iter().map(object)))
                .line();
        }
        Lines::Protobuf => return response.encode_to_vec(),
        Lines::Simple | Lines::Fields => {}
    }
    let mut out = sentence(member.id, verb, response.header);
    let called = |it: &Member| if it.id == member.id { name.to_owned() } else { it.name.clone() };
    let one = |it: &Member| {
        let name = called(it);
        it.peer_urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>()
    };
    let cluster: Vec<String> = response.members.iter().flat_map(one).collect();
    let variables = [
        ("NAME", name.to_owned()),
        ("INITIAL_CLUSTER", cluster.join(",")),
        ("INITIAL_ADVERTISE_PEER_URLS", member.peer_urls.join(",")),
        ("INITIAL_CLUSTER_STATE", "existing".to_owned()),
    ];
    out.push('\n');
    for (variable, value) in variables {
        let _ = writeln!(out, "ETCD_{variable}={}", fields::quoted(value.as_bytes()));
    }
    out.into_bytes()
}

/// Formats a confirmation in the simple format. Other formats print the member list, which has the
/// same fields as every membership change response.
pub(crate) fn changed(
    printer: Printer,
    id: u64,
    verb: &str,
    after: &MemberListResponse,
) -> Vec<u8> {
    if printer.format == Lines::Simple {
        return sentence(id, verb, after.header).into_bytes();
    }
    cluster::members(Format::Lines(printer.format), printer.hex, after)
}

/// Formats a confirmation. `verb` goes between the member ID and the cluster ID, such as
/// `added to`.
fn sentence(id: u64, verb: &str, header: Option<ResponseHeader>) -> String {
    let cluster = header.map_or(0, |header| header.cluster_id);
    format!("Member {id:>16x} {verb} cluster {cluster:>16x}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_member_output_matches_etcdctl() {
        let url = |port: u16| vec![format!("http://10.0.0.1:{port}")];
        let old = Member { id: 1, name: "a".into(), peer_urls: url(1), ..Member::default() };
        let new = Member { id: 0xabc, peer_urls: url(2), ..Member::default() };
        let header = Some(ResponseHeader { cluster_id: 0xdef, ..ResponseHeader::default() });
        let response =
            MemberAddResponse { header, member: Some(new.clone()), members: vec![old, new] };
        let printed = added(Printer { format: Lines::Simple, hex: false }, "b", &response);
        assert_eq!(
            String::from_utf8_lossy(&printed),
            "Member              abc added to cluster              def\n\nETCD_NAME=\"b\"\n\
             ETCD_INITIAL_CLUSTER=\"a=http://10.0.0.1:1,b=http://10.0.0.1:2\"\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://10.0.0.1:2\"\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
        );
    }
}
