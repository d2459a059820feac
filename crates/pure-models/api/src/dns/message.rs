//! Parses DNS queries, and encodes responses within a size limit (RFC 1035, section 4, and RFC 6891
//! for EDNS).
//!
//! Names and records are handled by the `simple_dns` crate. This module works around three of its
//! limitations: it rejects questions with unknown types, it puts the EDNS version and extended
//! response code in the wrong bytes, and it does not truncate responses.

use alloc::vec::Vec;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, TYPE,
};

/// The maximum size of a query, and of a UDP response. It fits in the minimum IPv6 MTU, so packets
/// are never fragmented.
pub const DATAGRAM_BYTES_MAX: usize = 1232;

/// The UDP response size that every client must accept.
const DATAGRAM_BYTES_MIN: usize = 512;

const HEADER_BYTES: usize = 12;

/// The size of a record's type, class, TTL and length fields.
const RECORD_FIELDS_BYTES: usize = 10;

/// The size of an OPT record without options.
const OPT_BYTES: usize = 1 + RECORD_FIELDS_BYTES;

/// The flag bits in the third byte of the header.
const RESPONSE: u8 = 0x80;
const OPCODE: u8 = 0x78;
const TRUNCATED: u8 = 0x02;
const RECURSION_DESIRED: u8 = 0x01;

/// The transport over which a query was received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    /// UDP, which has a small response size limit.
    Udp,
    /// TCP.
    Tcp,
}

/// A well-formed query.
#[derive(Debug)]
pub(super) struct Query<'a> {
    id: u16,
    desires_recursion: bool,
    pub(super) question: Question<'a>,
    edns_version: Option<u8>,
    /// The maximum size of the response in bytes.
    bytes_max: usize,
}

/// The outcome of handling a packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A response should be sent.
    Response {
        /// The packet to send.
        bytes: Vec<u8>,
        /// The conventional name of the response code, such as `NXDOMAIN`.
        code: &'static str,
        /// Whether records were omitted because they did not fit.
        is_truncated: bool,
    },
    /// The packet was dropped for the given reason.
    Dropped(&'static str),
}

/// The content of a response.
#[derive(Debug)]
pub(super) struct Answer<'a> {
    pub(super) code: RCODE,
    pub(super) records: Vec<ResourceRecord<'a>>,
    pub(super) authority: Option<ResourceRecord<'a>>,
    /// The addresses of the names in `records`. They can be omitted safely, since clients can query
    /// them separately.
    pub(super) additional: Vec<ResourceRecord<'a>>,
}

impl From<RCODE> for Answer<'_> {
    fn from(code: RCODE) -> Self {
        Self { code, records: Vec::new(), authority: None, additional: Vec::new() }
    }
}

impl<'a> Query<'a> {
    /// Parses a query with exactly one question and at most one OPT record. This overwrites the
    /// question's type in `packet`.
    pub(super) fn parse(packet: &'a mut [u8], transport: Transport) -> Result<Self, Outcome> {
        let Some(&[id_high, id_low, flags, _, ref counts @ ..]) =
            packet.first_chunk::<HEADER_BYTES>()
        else {
            return Err(Outcome::Dropped("malformed"));
        };
        let rejected = |code| {
            let flags = RESPONSE | flags & (OPCODE | RECURSION_DESIRED);
            let [_, code_low] = u16::from(code).to_be_bytes();
            outcome(code, [id_high, id_low, flags, code_low, 0, 0, 0, 0, 0, 0, 0, 0].into())
        };
        match *counts {
            _ if flags & RESPONSE != 0 => Err(Outcome::Dropped("response")),
            _ if packet.len() > DATAGRAM_BYTES_MAX => Err(Outcome::Dropped("oversized")),
            _ if flags & OPCODE != 0 => Err(rejected(RCODE::NotImplemented)),
            [0, 1, 0, 0, 0, 0, 0, 0 | 1] => {
                Self::parse_sections(packet, transport).ok_or_else(|| rejected(RCODE::FormatError))
            }
            _ => Err(rejected(RCODE::FormatError)),
        }
    }

    fn parse_sections(bytes: &'a mut [u8], transport: Transport) -> Option<Self> {
        let name_end = end_of_name(bytes, HEADER_BYTES)?;
        let field = bytes.get_mut(name_end..)?.first_chunk_mut()?;
        let kind = u16::from_be_bytes(core::mem::replace(field, u16::from(TYPE::A).to_be_bytes()));
        let mut packet = Packet::parse(bytes).ok()?;
        let mut question = packet.questions.pop()?;
        question.qtype = QTYPE::try_from(kind).unwrap_or(TYPE::Unknown(kind).into());
        // Reject compressed names, since a pointer into the header could make the response larger
        // than the query.
        if name_bytes(&question.qname) != name_end - HEADER_BYTES
            || !packet.additional_records.is_empty()
        {
            return None;
        }
        let edns_version = match (packet.opt(), bytes.get(name_end + 4..)?) {
            (None, _) => None,
            (Some(_), [0, _, _, _, _, _, version, ..]) => Some(*version),
            (Some(_), _) => return None,
        };
        let offered = packet.opt().map_or(0, |it| it.udp_packet_size.into());
        let bytes_max = match transport {
            Transport::Udp => DATAGRAM_BYTES_MIN.max(offered).min(DATAGRAM_BYTES_MAX),
            Transport::Tcp => u16::MAX.into(),
        };
        let desires_recursion = packet.has_flags(PacketFlag::RECURSION_DESIRED);
        Some(Self { id: packet.id(), desires_recursion, question, edns_version, bytes_max })
    }

    /// Returns the error code for a query that is unsupported regardless of its name.
    pub(super) fn rejection(&self) -> Option<RCODE> {
        match (self.question.qclass, self.question.qtype) {
            _ if self.edns_version.is_some_and(|it| it > 0) => Some(RCODE::BADVERS),
            (_, QTYPE::AXFR | QTYPE::IXFR) => Some(RCODE::NotImplemented),
            (QCLASS::CLASS(CLASS::IN) | QCLASS::ANY, _) => None,
            _ => Some(RCODE::Refused),
        }
    }

    /// Returns an upper bound on the number of records that fit in the response.
    pub(super) const fn records_max(&self) -> usize {
        self.bytes_max / (RECORD_FIELDS_BYTES + 2)
    }

    /// Encodes a response with as many records as fit. The TC flag is set if any record outside the
    /// additional section was omitted (RFC 2181, section 9).
    pub(super) fn respond(&self, answer: Answer<'_>) -> Outcome {
        let code = answer.code;
        self.encode(answer).map_or(Outcome::Dropped("malformed"), |bytes| outcome(code, bytes))
    }

    fn encode(&self, answer: Answer<'_>) -> Option<Vec<u8>> {
        let counts = [answer.records.len(), answer.authority.iter().len(), answer.additional.len()];
        let mut packet = Packet::new_reply(self.id);
        if matches!(answer.code, RCODE::NoError | RCODE::NameError) {
            packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        }
        if self.desires_recursion {
            packet.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        // The header holds four bits of the code, and `append_opt` writes the rest.
        *packet.rcode_mut() = RCODE::from(u16::from(answer.code) & 0xf);
        packet.questions.push(self.question.clone());
        packet.answers = answer.records;
        packet.name_servers.extend(answer.authority);
        packet.additional_records = answer.additional;
        let mut bytes = packet.build_bytes_vec_compressed().ok()?;
        let capacity = self.bytes_max - self.edns_version.map_or(0, |_| OPT_BYTES);
        if bytes.len() > capacity {
            cut(&mut bytes, counts, capacity)?;
        }
        if self.edns_version.is_some() {
            append_opt(&mut bytes, answer.code)?;
        }
        Some(bytes)
    }
}

/// Removes all records except OPT from a response and sets the TC flag, so that the client retries
/// over TCP. The result is no larger than the query.
pub fn strip(response: &mut Vec<u8>) -> Option<()> {
    let question_end = end_of_name(response, HEADER_BYTES)? + 4;
    let [high, low] = (DATAGRAM_BYTES_MAX as u16).to_be_bytes();
    let has_opt = response.get(question_end..)?.ends_with(&[0, 0, 41, high, low, 0, 0, 0, 0, 0, 0]);
    response.truncate(question_end);
    *response.get_mut(2)? |= TRUNCATED;
    response.get_mut(6..HEADER_BYTES)?.fill(0);
    if has_opt { append_opt(response, RCODE::NoError) } else { Some(()) }
}

fn outcome(code: RCODE, bytes: Vec<u8>) -> Outcome {
    let code = match code {
        RCODE::NoError => "NOERROR",
        RCODE::FormatError => "FORMERR",
        RCODE::NameError => "NXDOMAIN",
        RCODE::NotImplemented => "NOTIMP",
        RCODE::Refused => "REFUSED",
        RCODE::BADVERS => "BADVERS",
        _ => "SERVFAIL",
    };
    let is_truncated = bytes.get(2).is_some_and(|flags| flags & TRUNCATED != 0);
    Outcome::Response { is_truncated, code, bytes }
}

/// Returns the uncompressed size of a name.
pub(super) fn name_bytes(name: &Name<'_>) -> usize {
    name.as_bytes().map(|label| 1 + label.len()).sum::<usize>() + 1
}

/// Truncates a response to the records that fit in `capacity` bytes. This is safe because
/// compression pointers only point backwards.
fn cut(bytes: &mut Vec<u8>, counts: [usize; 3], capacity: usize) -> Option<()> {
    let mut end = end_of_name(bytes, HEADER_BYTES)? + 4;
    let mut kept = 0;
    while let Some(next) = end_of_record(bytes, end).filter(|it| *it <= capacity) {
        end = next;
        kept += 1;
    }
    bytes.truncate(end);
    let [records, authority, _] = counts;
    if kept < records + authority {
        *bytes.get_mut(2)? |= TRUNCATED;
    }
    for (field, count) in
        bytes.get_mut(6..HEADER_BYTES)?.as_chunks_mut::<2>().0.iter_mut().zip(counts)
    {
        field.copy_from_slice(&u16::try_from(count.min(kept)).ok()?.to_be_bytes());
        kept -= count.min(kept);
    }
    Some(())
}

fn append_opt(bytes: &mut Vec<u8>, code: RCODE) -> Option<()> {
    let count = bytes.get_mut(10..)?.first_chunk_mut()?;
    *count = (u16::from_be_bytes(*count) + 1).to_be_bytes();
    let [high, low] = (DATAGRAM_BYTES_MAX as u16).to_be_bytes();
    // The fields are: root name, type 41, accepted UDP size, upper bits of the response code,
    // version 0, no flags and no options.
    bytes.extend([0, 0, 41, high, low, (u16::from(code) >> 4) as u8, 0, 0, 0, 0, 0]);
    Some(())
}

fn end_of_record(bytes: &[u8], start: usize) -> Option<usize> {
    let data = end_of_name(bytes, start)? + RECORD_FIELDS_BYTES;
    Some(data + usize::from(u16::from_be_bytes(*bytes.get(..data)?.last_chunk()?)))
}

fn end_of_name(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *bytes.get(at)? {
            0 => return Some(at + 1),
            0xc0.. => return Some(at + 2),
            length => at += 1 + usize::from(length),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::rdata::{A, RData};

    #[test]
    fn a_stripped_response_is_as_small_as_its_query() {
        let plain = *b"\0\x07\0\0\0\x01\0\0\0\0\0\0\x06consul\0\0\x01\0\x01";
        let mut with_edns = plain.to_vec();
        append_opt(&mut with_edns, RCODE::NoError).unwrap();
        for (mut packet, has_opt) in [(plain.to_vec(), false), (with_edns, true)] {
            let length = packet.len();
            let query = Query::parse(&mut packet, Transport::Udp).unwrap();
            let name = query.question.qname.clone();
            let data = RData::A(A { address: 1 });
            let records = vec![ResourceRecord::new(name, CLASS::IN, 0, data)];
            let mut response = query.encode(Answer { records, ..RCODE::NoError.into() }).unwrap();
            strip(&mut response).unwrap();
            let parsed = Packet::parse(&response).unwrap();
            assert!(parsed.has_flags(PacketFlag::TRUNCATION) && parsed.answers.is_empty());
            assert_eq!((response.len(), parsed.opt().is_some()), (length, has_opt));
        }
    }
}
