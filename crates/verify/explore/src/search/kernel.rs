//! Memoizes node transitions, so that each (node state, action) pair runs only once.

use crate::model::action::NodeAction;
use crate::model::intern::{Interner, Map};
use crate::model::net::SentMessage;
use crate::model::node::{ModelNode, TurnEffects};
use crate::model::scope::WorldSpec;
use crate::rules;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

/// The result of applying an action to a node.
#[derive(Debug)]
pub struct Transition {
    /// The interned ID of the resulting node state.
    pub node: u32,
    /// The effects of the turn.
    pub turn: TurnEffects,
    /// True if the node's durable state changed.
    pub disk: bool,
    /// True if the ghost state must be updated.
    pub updates_ghost: bool,
    /// True if the node became leader.
    pub leads: bool,
}

/// All node states and messages seen so far, and the cached transitions.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Kernel {
    pub nodes: Interner<ModelNode>,
    pub messages: Interner<SentMessage>,
    outcomes: Map<(u32, NodeAction), Rc<Transition>>,
}

impl Kernel {
    /// Returns the result of applying `action` to `node`, computing it if it is not cached.
    pub fn outcome(&mut self, node: u32, action: NodeAction, scope: &WorldSpec) -> Rc<Transition> {
        if let Some(outcome) = self.outcomes.get(&(node, action)) {
            return Rc::clone(outcome);
        }
        let outcome = Rc::new(self.run(node, action, scope));
        self.outcomes.insert((node, action), Rc::clone(&outcome));
        outcome
    }

    /// Returns the number of transitions that were computed by running the production code.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.outcomes.len()
    }

    fn run(&mut self, number: u32, action: NodeAction, scope: &WorldSpec) -> Transition {
        let before = Rc::clone(self.nodes.get(number));
        let messages = &mut self.messages;
        let act = AssertUnwindSafe(|| {
            let mut after = before.as_ref().clone();
            let turn = after.act(&action, scope, messages);
            (after, turn)
        });
        let (after, mut turn) = match catch_unwind(act) {
            Ok(done) => done,
            Err(panic) => {
                let fault = text(panic.as_ref());
                let turn = TurnEffects::broken(fault);
                return Transition {
                    node: number,
                    turn,
                    disk: false,
                    updates_ghost: false,
                    leads: false,
                };
            }
        };
        let requested = match action {
            NodeAction::ProtocolMessage { message, .. } => {
                Some(self.messages.get(message).as_ref())
            }
            _ => None,
        };
        let fault = rules::of_step(&before, &after, requested, &turn);
        turn.fault = turn.fault.take().or(fault);
        let old = before.replica.status();
        let new = after.replica.status();
        let leads = after.leads() && (!before.leads() || old.ballot != new.ballot);
        let serves = new.leads && !old.leads;
        let updates_ghost = !turn.committed.is_empty() || turn.restored.is_some();
        let updates_ghost = leads || serves || updates_ghost || !turn.responses.is_empty();
        let disk = before.disk != after.disk || before.lost != after.lost;
        Transition { node: self.nodes.number(after), turn, disk, updates_ghost, leads }
    }
}

/// Extracts the message from a panic payload. This is usually the name and description of an
/// invariant.
fn text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("panic without a message").to_owned()
}
