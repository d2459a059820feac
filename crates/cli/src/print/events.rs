//! Formats cluster events, one per line.

use super::format::{Format, Lines};
use super::object::Object;
use super::table::Table;
use diagnosis::text::escape;
use std::fmt::Write;

/// An event recorded by a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberEvent {
    pub(crate) at_ms: u64,
    pub(crate) node: String,
    pub(crate) code: String,
    pub(crate) text: String,
}

/// Formats the events in the given order.
pub(crate) fn events(format: Format, events: &[MemberEvent]) -> Vec<u8> {
    let mut out = String::new();
    match format {
        Format::Table => {
            let row = |it: &MemberEvent| {
                [time(it.at_ms), it.node.clone(), it.code.clone(), it.text.clone()]
            };
            let titles = ["Time", "Member", "Code", "Message"];
            return Table::new(titles, events.iter().map(row)).print(format);
        }
        Format::Lines(Lines::Simple) => {
            for MemberEvent { at_ms, node, code, text } in events {
                let [node, code, text] = [node, code, text].map(|it| escape(it));
                let _ = writeln!(out, "{}  {node:<4}  {code:<12}  {text}", time(*at_ms));
            }
        }
        Format::Lines(Lines::Json) => {
            let object = |it: &MemberEvent| {
                Object::default()
                    .with("at_ms", it.at_ms)
                    .with("member", &it.node)
                    .with("code", &it.code)
                    .with("text", &it.text)
            };
            return events.iter().flat_map(|event| object(event).line()).collect();
        }
        Format::Lines(Lines::Fields | Lines::Protobuf) => {
            for MemberEvent { at_ms, node, code, text } in events {
                let _ = writeln!(
                    out,
                    "\"Time\" : {at_ms}\n\"Member\" : {node:?}\n\"Code\" : {code:?}\n\"Message\" : {text:?}\n"
                );
            }
        }
    }
    out.into_bytes()
}

/// Formats a timestamp as the time of day in UTC. The date is omitted because events are recent.
fn time(at_ms: u64) -> String {
    let seconds = at_ms / 1000 % 86_400;
    let ms = at_ms % 1000;
    format!("{:02}:{:02}:{:02}.{ms:03}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_is_printed_as_time_node_code_and_text() {
        let node = "n1".into();
        let code = "ready".into();
        let event = MemberEvent { at_ms: 86_400_000 + 3_723_004, node, code, text: "it is".into() };
        let output = events(Format::Lines(Lines::Simple), &[event]);
        assert_eq!(String::from_utf8_lossy(&output), "01:02:03.004  n1    ready         it is\n");
    }
}
