//! The `space` theme, which simulates finite disks. Clients and other programs fill the disks,
//! members fall behind, and keyspaces are rebuilt and recovered.
//!
//! Space is never freed automatically by the simulator. The script applies only the fixes that
//! Trimaran suggests, after which the cluster must be available again. On disks of the size that
//! the sizing guide recommends, no fix may be needed unless the script has deliberately filled
//! them.
//!
//! `episodes`, `rebuilds` and `reclamation` define the scenarios and their expected results. They
//! act through an `operator`.

mod episodes;
mod operator;
mod rebuilds;
mod reclamation;

use crate::params::{SpaceParams, SpaceScript};
use crate::world::World;
use base::prng::Prng;
use operator::{Operator, Outcome};

/// Runs the script in a world whose nodes have not started yet. A violation includes the operator's
/// transcript.
pub(crate) fn run(world: &mut World, params: SpaceParams, prng: Prng) {
    let mut operator = Operator::new(world, params, prng);
    if let Err(mut violation) = script(&mut operator) {
        operator.log("the run ends");
        violation.what += &operator.transcript;
        violation.what += &world.hosts.shards();
        world.violations.insert(0, violation);
    }
    world.hosts.validate();
}

fn script(operator: &mut Operator<'_>) -> Outcome {
    episodes::bootstrap(operator)?;
    match operator.params.script {
        SpaceScript::Hints => hints(operator)?,
        SpaceScript::Reclamation => reclamation::run(operator)?,
    }
    operator.read_back()
}

fn hints(operator: &mut Operator<'_>) -> Outcome {
    for _ in 0..operator.params.episodes {
        match operator.prng.below(5) {
            0 => episodes::clients_fill_the_disks(operator)?,
            1 => episodes::other_files_fill_the_disks(operator)?,
            2 if operator.world.size() > 1 => episodes::other_files_fill_one_disk(operator)?,
            3 if operator.world.size() > 1 => episodes::a_member_is_absent(operator)?,
            _ => rebuilds::reshape(operator)?,
        }
        episodes::settle(operator)?;
    }
    if operator.world.size() == 5 {
        rebuilds::recover(operator)?;
    }
    Ok(())
}
