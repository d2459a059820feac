//! Regular expressions for the `matches` operator. They are executed one byte at a time by a lazy
//! DFA, so that their cost can be measured exactly.

use super::work::{Exhausted, Work};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::Display;
use regex_automata::Input;
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::syntax;

/// The maximum total size of a filter's compiled patterns. A blocking query keeps them in memory
/// while it waits.
pub(super) const COMPILED_BYTES_MAX: usize = 32 << 10;

/// The maximum size of one pattern's DFA state cache during a pass.
const CACHE_BYTES_MAX: usize = 64 << 10;

/// The [accounted size](base::limits#accounted-sizes) of a DFA without its NFA, in bytes.
const DFA_COST: usize = 720;
base::assert_cost!(DFA, DFA_COST);

const NESTING_MAX: u32 = 32;

/// The base cost of an uncached transition, and the additional cost per NFA state.
const TRANSITION_WORK: usize = 64;
const STATE_WORK: usize = 4;

pub(super) struct Pattern(Box<DFA>);

/// A pattern's DFA state cache, which is allocated on first use.
#[derive(Default)]
pub(super) struct Cache(Option<Box<dfa::Cache>>);

impl Pattern {
    /// Compiles a pattern, and subtracts its size from `bytes_left`.
    pub(super) fn new(text: &str, bytes_left: &mut usize) -> Result<Self, String> {
        // The reason is on the last line of the error message.
        let invalid = |why: &dyn Display| {
            let why = why.to_string();
            let reason = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("the pattern {text:?} is not valid: {reason}")
        };
        let too_large = || format!("the patterns exceed {COMPILED_BYTES_MAX} bytes when compiled");
        if has_foreign_flag(text) {
            return Err(format!(
                "the pattern {text:?} uses an unsupported flag; only i, m, s and U are supported"
            ));
        }
        let syntax = syntax::Config::new().unicode(false).utf8(false).nest_limit(NESTING_MAX);
        let parsed = syntax::parse_with(text, &syntax.octal(true)).map_err(|why| invalid(&why))?;
        let limits = thompson::Config::new()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(*bytes_left));
        let nfa = NFA::compiler()
            .configure(limits)
            .build_from_hir(&parsed)
            .map_err(|why| if why.size_limit().is_some() { too_large() } else { invalid(&why) })?;
        // The library measures the NFA by the sizes of its own types, so a 32-bit build accepts
        // slightly larger patterns. Filters are not replicated, so replicas cannot diverge.
        let bytes = nfa.memory_usage() + DFA_COST;
        *bytes_left = bytes_left.checked_sub(bytes).ok_or_else(too_large)?;
        let config = DFA::config().cache_capacity(CACHE_BYTES_MAX).skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa);
        dfa.map(|it| Self(it.into())).map_err(|why| invalid(&why))
    }

    /// Returns true if the pattern matches anywhere in `text`. The DFA is configured to never give
    /// up, so it does not return errors.
    pub(super) fn is_in(
        &self,
        text: &str,
        cache: &mut Cache,
        work: &mut Work,
    ) -> Result<bool, Exhausted> {
        let Self(dfa) = self;
        let cache = cache.0.get_or_insert_with(|| dfa.create_cache().into());
        let transition = TRANSITION_WORK + STATE_WORK * dfa.get_nfa().states().len();
        let mut state = dfa.start_state_forward(cache, &Input::new(text)).map_err(|_| Exhausted)?;
        for byte in text.bytes() {
            if state.is_tagged() {
                break;
            }
            let is_new = dfa.next_state_untagged(cache, state, byte).is_unknown();
            work.charge(if is_new { transition } else { 1 })?;
            state = dfa.next_state(cache, state, byte).map_err(|_| Exhausted)?;
        }
        if !state.is_tagged() {
            state = dfa.next_eoi_state(cache, state).map_err(|_| Exhausted)?;
        }
        Ok(state.is_match())
    }
}

/// Returns true if the pattern uses the flag `u`, `x` or `R`, none of which exist in Go. With `u`,
/// a single character class can take milliseconds to compile, and `x` could be used to hide that
/// flag.
fn has_foreign_flag(pattern: &str) -> bool {
    pattern.split("(?").skip(1).filter_map(|rest| rest.split_once([':', ')'])).any(|it| {
        it.0.chars().all(|flag| "imsUuxR-".contains(flag)) && it.0.contains(['u', 'x', 'R'])
    })
}
