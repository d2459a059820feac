//! Explores the small worlds exhaustively and checks that no property is violated.

use consensus::protocol::ProtocolKind;
use explore::search::Search;
use explore::{trace, worlds};

/// A state limit that is far above the size of any small world.
const STATES_MAX: usize = 500_000;

fn assert_no_violations(protocol: ProtocolKind) {
    for scope in worlds::short().filter(|scope| scope.protocol == protocol) {
        let mut search = Search::new(scope);
        let report = search.run(STATES_MAX);
        println!("{}", report.line(scope));
        let name = scope.full_name();
        if let Some(violation) = &report.violation {
            let trace = trace::render(&mut search, &violation.steps, &violation.what);
            panic!("{name}\n{trace}");
        }
        assert!(report.exhausted, "{name}: exceeded the limit of {STATES_MAX} states");
    }
}

#[test]
#[ignore = "long"]
fn raft_invariants_hold_in_every_state_of_the_small_models() {
    assert_no_violations(ProtocolKind::Raft);
}

#[test]
#[ignore = "long"]
fn paxos_invariants_hold_in_every_state_of_the_small_models() {
    assert_no_violations(ProtocolKind::Paxos);
}

#[test]
#[ignore = "long"]
fn zab_invariants_hold_in_every_state_of_the_small_models() {
    assert_no_violations(ProtocolKind::Zab);
}
