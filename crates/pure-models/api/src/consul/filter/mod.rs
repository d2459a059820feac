//! The parameter `filter`: an expression that selects the entries of a list by their JSON.
//!
//! `token` and `parse` read the text, `schema` says which selectors exist, `term` and `pattern` test one selector, and
//! `work` bounds what all that costs.

mod parse;
mod pattern;
mod schema;
mod term;
mod token;
mod work;

use super::input::Request;
use super::reply::{Checked, Reply, bad};
use alloc::format;
use alloc::vec::Vec;
use parse::Program;
use pattern::Cache;
pub(super) use schema::Entry;
use serde::Serialize;
use serde_json::Value as Json;
use work::{Exhausted, Work, size_of_json};

/// The filter of a request. Without the parameter it accepts everything.
pub(super) struct Filter(Option<Program>);

/// One application of a filter to a list.
pub(super) struct Pass<'a> {
    program: Option<&'a Program>,
    /// For each term, what its pattern has computed so far.
    caches: Vec<Cache>,
    work: Work,
}

impl Filter {
    /// The filter for a list of such entries. An endpoint that does not call this refuses the parameter.
    pub(super) fn of(request: &Request, entry: Entry) -> Checked<Self> {
        request.takes_filter.set(true);
        let mut texts = request.filters();
        let program = texts.next().map(|text| parse::program(text, entry)).transpose();
        if texts.next().is_some() {
            return Err(bad("Invalid filter: a request can have only one; join them with `and`"));
        }
        program.map(Self).map_err(|why| bad(format!("Invalid filter: {why}")))
    }

    /// The reply that `render` makes, or an error if the filter did too much work. That limit grows with `bytes`, the
    /// size of the rows, because a small response is rendered on a thread that must not be kept busy.
    pub(super) fn reply(
        &self,
        bytes: impl FnOnce() -> u64,
        render: impl FnOnce(&mut Pass) -> Reply,
    ) -> Reply {
        let mut pass = Pass { program: self.0.as_ref(), caches: Vec::new(), work: Work::new() };
        if let Some(program) = pass.program {
            pass.caches.resize_with(program.terms.len(), Cache::default);
            pass.work.allow(bytes());
        }
        let reply = render(&mut pass);
        if pass.work.is_exhausted() {
            return Reply::error(
                413,
                "The filter is too costly for this list: use fewer terms or simpler patterns",
            );
        }
        reply
    }

    /// A JSON object with the entries that are accepted, each under its name.
    pub(super) fn object(&self, entries: impl Iterator<Item = (impl Serialize, Json)>) -> Reply {
        let render = |pass: &mut Pass| {
            let accepted = entries.filter(|it| {
                pass.work.allow(size_of_json(&it.1));
                pass.accepts(|| it.1.clone())
            });
            Reply::written(|out| out.object(accepted))
        };
        self.reply(|| 0, render)
    }
}

impl Pass<'_> {
    /// Whether an entry is selected. Its JSON is made only if there is an expression.
    pub(super) fn accepts(&mut self, entry: impl FnOnce() -> Json) -> bool {
        self.program.is_none_or(|program| {
            !self.work.is_exhausted() && self.evaluate(program, &entry()).unwrap_or(false)
        })
    }

    fn evaluate(&mut self, program: &Program, entry: &Json) -> Result<bool, Exhausted> {
        self.work.charge(size_of_json(entry))?;
        let terms = program.terms.iter().zip(&mut self.caches);
        let results = terms.map(|(term, cache)| term.holds(entry, cache, &mut self.work));
        Ok(program.root.holds(&results.collect::<Result<Vec<_>, _>>()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_object_keeps_the_accepted_entries_however_many_there_are() {
        let filter = Filter(parse::program("Port == 7", Entry::Service).ok());
        let entries = (0..10_000).map(|it| (it.to_string(), json!({ "Port": it })));
        assert_eq!(filter.object(entries).body, br#"{"7":{"Port":7}}"#);
    }
}
