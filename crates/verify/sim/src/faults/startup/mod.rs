//! The theme `startup`: every process runs the production [`startup::Startup`], and reaches others only by address.
//!
//! The `episodes` found a cluster, and empty and move its members; `copies` copies their disks. Both act through the `operator`, which lets
//! time pass in the `fleet` of machines. There `process`, `links` and `calls` stand for the server: they perform the actions of
//! a start, with a configuration from `dialects`, over the `routes`. The `checks` know the truth about each directory.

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

/// Runs the script in a world whose nodes have not started. A violation lists what has happened.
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
    episodes::found(fleet)?;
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
