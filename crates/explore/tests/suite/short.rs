//! The small worlds, whole: no rule breaks anywhere in them.

use consensus::protocol::ProtocolKind;
use explore::search::Search;
use explore::{trace, worlds};

/// Far more than any of them has.
const STATES_MAX: usize = 500_000;

fn no_rule_breaks(protocol: ProtocolKind) {
    for scope in worlds::short().filter(|scope| scope.protocol == protocol) {
        let mut search = Search::new(scope);
        let report = search.run(STATES_MAX);
        println!("{}", report.line(scope));
        let name = scope.full_name();
        if let Some(violation) = &report.violation {
            let trace = trace::render(&mut search, &violation.steps, &violation.what);
            panic!("{name}\n{trace}");
        }
        assert!(report.exhausted, "{name}: more than {STATES_MAX} states");
    }
}

#[test]
fn no_rule_breaks_in_any_state_of_the_small_worlds_of_raft() {
    no_rule_breaks(ProtocolKind::Raft);
}

#[test]
fn no_rule_breaks_in_any_state_of_the_small_worlds_of_paxos() {
    no_rule_breaks(ProtocolKind::Paxos);
}

#[test]
fn no_rule_breaks_in_any_state_of_the_small_worlds_of_zab() {
    no_rule_breaks(ProtocolKind::Zab);
}
