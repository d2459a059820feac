//! The impatient operator: a script that changes the membership based only on responses and public
//! health signals, and immediately takes the riskiest action that they allow.
//!
//! This models automation that treats a successful response as permission to destroy the next
//! machine. Writes must succeed while a majority of the voters known to the operator is running,
//! every change must finish, and no acknowledged write may be lost. The script steps the world
//! itself, without the other workloads, because they expect a member on every machine.
//!
//! `setup` creates the cluster, and `procedures` changes it. Both use a `console`, which sends
//! requests and waits for `signals`. Meanwhile, the `writers` check the availability of the
//! `stores` against the operator's `inventory`.
//!
//! The `health` theme runs `outages` instead of the procedures, and acts on the output of `status`.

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

/// Runs the script in a world whose nodes have not started yet. A violation includes the operator's
/// transcript.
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
    setup::bootstrap(console)?;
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
