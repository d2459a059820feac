//! The `startup` theme: every process runs the production [`startup::Startup`] logic, and can reach
//! other processes only by address.
//!
//! The `episodes` bootstrap a cluster, wipe its members and change their addresses, and `copies`
//! clones their disks. Both act through the `operator`, which advances time in the `fleet` of
//! machines.
//!
//! `process`, `links` and `calls` take the place of the server. They perform the startup actions,
//! using a configuration from `dialects` and the network in `routes`. The `checks` compare the
//! outcome with the ground truth about each data directory.

mod calls;
mod checks;
mod copies;
mod dialects;
mod episodes;
mod fleet;
mod links;
mod operator;
mod process;
mod routes;
mod sockets;

use crate::params::{Dialect, StartupParams};
use crate::world::World;
use base::prng::Prng;
use fleet::{EpisodeResult, Fleet};

/// Runs the script in a world whose nodes have not started yet. A violation includes the transcript
/// of the run.
pub(crate) fn run(world: &mut World, params: StartupParams, prng: Prng) {
    let mut fleet = Fleet::new(world, params, prng);
    if let Err(mut violation) = script(&mut fleet) {
        violation.what += &format!("\n{params}{}", fleet.transcript);
        violation.what += &world.hosts.shards();
        world.violations.insert(0, violation);
    }
    world.hosts.validate();
}

fn script(fleet: &mut Fleet<'_>) -> EpisodeResult {
    episodes::bootstrap(fleet)?;
    operator::settle(fleet)?;
    for _ in 0..fleet.params.episodes {
        fleet.is_idle = fleet.prng.chance(1, 3);
        let has_spare = fleet.params.members >= 3;
        match fleet.prng.below(12) {
            0..=2 if has_spare => episodes::empty(fleet),
            3 if has_spare => copies::meet_lagging_voters(fleet),
            4 if fleet.params.members > 1 => copies::start_stale(fleet),
            5 if fleet.params.members > 1 => copies::race(fleet),
            6 => copies::start_beside_originals(fleet),
            7 | 8 => episodes::storm(fleet),
            9 | 10 if has_spare && fleet.params.dialect == Dialect::Expected => {
                episodes::reuse_name(fleet)
            }
            _ => episodes::change_addresses(fleet),
        }?;
        operator::settle(fleet)?;
    }
    Ok(())
}
