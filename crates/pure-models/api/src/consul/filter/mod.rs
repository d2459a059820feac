//! The `filter` parameter, an expression that selects list entries based on their JSON
//! representation.
//!
//! `token` and `parse` parse the expression, and `schema` defines the valid selectors. `term` and
//! `pattern` evaluate individual conditions, and `work` limits the total cost.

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

/// A request's filter. If the parameter is absent, it matches everything.
pub(super) struct Filter(Option<Program>);

/// The state for applying a filter to one list.
pub(super) struct Pass<'a> {
    program: Option<&'a Program>,
    /// The regex cache for each term.
    caches: Vec<Cache>,
    work: Work,
}

impl Filter {
    /// Parses the request's filter for a list of the given entry type. Endpoints that do not call
    /// this reject the parameter.
    pub(super) fn of(request: &Request, entry: Entry) -> Checked<Self> {
        request.takes_filter.set(true);
        let mut texts = request.filters();
        let program = texts.next().map(|text| parse::program(text, entry)).transpose();
        if texts.next().is_some() {
            return Err(bad(
                "Invalid filter: only one filter parameter is allowed; combine expressions with \
                 `and`",
            ));
        }
        program.map(Self).map_err(|why| bad(format!("Invalid filter: {why}")))
    }

    /// Calls `render` to build the response, or returns an error if the filter exceeds its work
    /// limit. The limit is proportional to `bytes`, the size of the rows, because small responses
    /// are rendered on a thread that must not be blocked.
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
                "The filter is too expensive to evaluate for this list: use fewer terms or \
                 simpler patterns",
            );
        }
        reply
    }

    /// Renders the matching entries as a JSON object, keyed by name.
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
    /// Returns true if an entry matches. Its JSON is only built if there is a filter expression.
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
    fn object_filter_handles_many_entries() {
        let filter = Filter(parse::program("Port == 7", Entry::Service).ok());
        let entries = (0..10_000).map(|it| (it.to_string(), json!({ "Port": it })));
        assert_eq!(&filter.object(entries).body[..], br#"{"7":{"Port":7}}"#);
    }
}
