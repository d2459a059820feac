//! The `clients` theme: programs use the cluster through the production client core while every
//! member is replaced.
//!
//! A majority is available at all times, so no lease, lock or watch may be lost. The other
//! workloads pick their nodes at random, so they cannot test whether a real client finds that
//! majority in time.
//!
//! The `operator` injects the faults. Each of the `programs` has a `driver`, which carries out the
//! core's decisions over a simulated `transport`. They all run as async tasks on one `runtime`, so
//! that the code resembles the real drivers. The checks are in `history`.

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

/// Runs the script in a world whose nodes have not started yet. A violation includes the most
/// recent faults and failed attempts.
pub(crate) fn run(world: &mut World, params: ClientsParams, prng: Prng) {
    let runtime = Rc::new(Runtime::new(world, prng));
    runtime.run(operator::script(Rc::clone(&runtime), params));
    runtime.world().hosts.validate();
}
