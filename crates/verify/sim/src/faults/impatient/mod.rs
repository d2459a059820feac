//! The impatient operator: a script that changes the members, knows only replies and public signals, and in the same
//! instant does the worst that they permit.
//!
//! Writes must go on while a majority of the voters that it was told of runs, every change must end, and no
//! acknowledged write may be lost. The script runs alone and steps the world itself, because the workloads expect a
//! member on every machine.
//!
//! `setup` makes the cluster, and `procedures` changes it. Both use a `console`, which sends requests and waits for
//! `signals`. Meanwhile the `writers` check the `stores` against the operator's `inventory`.
//!
//! The theme `health` runs `outages` instead of the procedures. Its permission is the output of `status`.

mod console;
mod inventory;
mod outages;
mod procedures;
mod setup;
pub(super) mod signals;
mod status;
pub(super) mod stores;
mod writers;

use crate::params::{ImpatientParams, Theme};
use crate::world::World;
use base::prng::Prng;
use console::{Console, Outcome};

/// Runs the script in a world whose nodes have not started. A violation lists what the operator has done.
pub(crate) fn run(world: &mut World, params: ImpatientParams, prng: Prng) {
    let mut console = Console::new(world, params, prng);
    if let Err(mut violation) = script(&mut console) {
        violation.what += &console.transcript;
        violation.what += &world.hosts.shards();
        world.violations.insert(0, violation);
    }
    world.hosts.validate();
}

fn script(console: &mut Console<'_>) -> Outcome {
    setup::found(console)?;
    for _ in 0..console.params.procedures {
        if console.world.params.theme == Theme::Health {
            outages::episode(console)?;
        } else {
            procedures::any(console)?;
        }
    }
    console.await_writes()?;
    setup::read_back(console)
}
