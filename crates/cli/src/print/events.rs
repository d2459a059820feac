//! Formats cluster events, one per line.

use super::format::{Format, Lines};
use super::object::Object;
use super::table::table;
use std::fmt::Write;

/// Something that happened at a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberEvent {
    pub(crate) at_ms: u64,
    pub(crate) node: String,
    pub(crate) code: String,
    pub(crate) text: String,
}

/// In the order that they are given.
pub(crate) fn events(format: Format, events: &[MemberEvent]) -> Vec<u8> {
    let mut out = String::new();
    match format {
        Format::Table => {
            let row = |it: &MemberEvent| {
                [time(it.at_ms), it.node.clone(), it.code.clone(), it.text.clone()]
            };
            let rows: Vec<_> = events.iter().map(row).collect();
            return table(["Time", "Node", "Code", "What"], &rows);
        }
        Format::Lines(Lines::Simple) => {
            for MemberEvent { at_ms, node, code, text } in events {
                let _ = writeln!(out, "{}  {node:<4}  {code:<12}  {text}", time(*at_ms));
            }
        }
        Format::Lines(Lines::Json) => {
            for event in events {
                let mut object = Object::default();
                object.number("at_ms", event.at_ms);
                object.string("node", &event.node);
                object.string("code", &event.code);
                object.string("text", &event.text);
                let _ = writeln!(out, "{}", object.text());
            }
        }
        Format::Lines(Lines::Fields) => {
            for MemberEvent { at_ms, node, code, text } in events {
                let _ = writeln!(
                    out,
                    "\"Time\" : {at_ms}\n\"Node\" : {node:?}\n\"Code\" : {code:?}\n\"What\" : {text:?}\n"
                );
            }
        }
    }
    out.into_bytes()
}

/// The time of the day, in UTC: events are of the last hours.
fn time(at_ms: u64) -> String {
    let (seconds, ms) = (at_ms / 1000 % 86_400, at_ms % 1000);
    format!("{:02}:{:02}:{:02}.{ms:03}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_a_line() {
        let (node, code) = ("n1".into(), "ready".into());
        let event = MemberEvent { at_ms: 86_400_000 + 3_723_004, node, code, text: "it is".into() };
        let output = events(Format::Lines(Lines::Simple), &[event]);
        assert_eq!(String::from_utf8_lossy(&output), "01:02:03.004  n1    ready         it is\n");
    }
}
