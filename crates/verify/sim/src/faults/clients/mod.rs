//! The theme `clients`: programs use the cluster through the production client core, while every member is replaced.
//!
//! A majority serves all the time, so no lease, lock or watch may end. The other workloads choose their nodes themselves,
//! and cannot show that a client finds that majority in time.
//!
//! The `operator` causes the faults. Each of the `programs` has a `driver`, which performs what the core decides over a
//! `transport`. All are tasks of one `runtime`, so that they read like the real drivers. `history` has the checks.

mod driver;
mod history;
mod operator;
mod programs;
mod runtime;
mod transport;

use crate::params::ClientsParams;
use crate::world::World;
use base::prng::Prng;
use runtime::Runtime;
use std::rc::Rc;

/// Runs the script in a world whose nodes have not started. A violation lists the faults and the latest failed attempts.
pub(crate) fn run(world: &mut World, params: ClientsParams, prng: Prng) {
    let runtime = Rc::new(Runtime::new(world, prng));
    runtime.run(operator::script(Rc::clone(&runtime), params));
    runtime.world().hosts.validate();
}
