//! Adds, moves and removes members with a script that never waits longer than it has to. The script
//! treats each successful command or probe as permission to destroy the next machine.
//!
//! `fleet` manages the processes. Each system's operator workflow (a `Dialect`) has a module with
//! its command line, its probe and its steps. The tests in this module run random steps, and
//! `regressions` contains the sequences that used to make a cluster unrecoverable.
//!
//! `cargo xtask test` runs a few steps, and `cargo xtask lifecycle` runs a hundred.

pub(crate) mod consul;
pub(crate) mod etcd;
pub(crate) mod fleet;
pub(crate) mod moves;
mod regressions;
pub(crate) mod trimaran;
pub(crate) mod zookeeper;

use crate::chaos::load::Load;
use base::prng::Prng;
use fleet::{Dialect, Fleet, Step, VOTERS_MAX};
use rustix::process::Signal;

const SHORT_RUN_STEPS: u64 = 6;

/// The steps shared by all workflows. Kills are frequent, because only a kill reveals whether the
/// previous step really finished.
static COMMON_STEPS: [Step; 3] = [
    Step { name: "kill a minority", voters: 3..=VOTERS_MAX, weight: 10, run: kill_minority },
    Step { name: "restart", voters: 1..=VOTERS_MAX, weight: 1, run: restart },
    Step { name: "kill all", voters: 1..=VOTERS_MAX, weight: 1, run: kill_all },
];

#[test]
#[ignore = "long"]
fn random_steps_lose_nothing_with_trimaran() {
    run_random_steps(&trimaran::DIALECT);
}

#[test]
#[ignore = "needs etcdctl"]
fn random_steps_lose_nothing_with_etcd() {
    run_random_steps(&etcd::DIALECT);
}

/// Checks that the script does not require more of Trimaran than etcd provides.
#[test]
#[ignore = "needs etcd and etcdctl"]
fn random_steps_lose_nothing_with_real_etcd() {
    run_random_steps(&etcd::REAL);
}

#[test]
#[ignore = "long"]
fn random_steps_lose_nothing_with_zookeeper() {
    run_random_steps(&zookeeper::DIALECT);
}

#[test]
#[ignore = "needs consul"]
fn random_steps_lose_nothing_with_consul() {
    run_random_steps(&consul::DIALECT);
}

fn run_random_steps(dialect: &'static Dialect) {
    let seed = setting("TRIMARAN_SOAK_SEED").unwrap_or(1);
    let steps = setting("TRIMARAN_SOAK_STEPS").unwrap_or(SHORT_RUN_STEPS);
    let name = dialect.name;
    let tls = std::env::var("TRIMARAN_SOAK_TLS").unwrap_or_else(|_| "off".to_owned());
    let mut fleet = Fleet::new(&format!("{name}-{seed}-tls-{tls}"), dialect);
    fleet.has_tls = tls == "on";
    fleet.prng = Prng::new(seed);
    fleet.note(&format!(
        "cargo xtask lifecycle --dialect {name} --steps {steps} --seed {seed} --tls {tls}"
    ));
    fleet.bootstrap(1);
    (dialect.prepare)(&mut fleet);
    let load = Load::start_light(&fleet.clients, dialect.stores);
    for number in 1..=steps {
        let step = choose_step(&mut fleet);
        let line = format!("step {number} of {steps}, voters {:?}: {}", fleet.voters, step.name);
        println!("{name:>9} {:>4} s  {line}", fleet.begun.elapsed().as_secs());
        fleet.note(&line);
        (step.run)(&mut fleet);
        load.check();
    }
    kill_minority(&mut fleet);
    let operations = fleet.clients.wait_for_operations(dialect.stores);
    load.finish();
    println!(
        "{name:>9} passed {steps} steps of seed {seed}, TLS {tls}, with {operations} checked operations"
    );
}

fn setting(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

fn choose_step(fleet: &mut Fleet) -> &'static Step {
    let mut choices = Vec::new();
    for step in fleet.dialect.steps.iter().chain(&COMMON_STEPS) {
        if step.voters.contains(&fleet.voters.len()) {
            choices.extend(std::iter::repeat_n(step, step.weight));
        }
    }
    fleet.prng.pick(&choices).copied().expect("a restart is always possible")
}

/// Kills a minority. The most recently started voter is spared, so that the quorum depends on it.
fn kill_minority(fleet: &mut Fleet) {
    let count = ((fleet.voters.len() - 1) / 2).min(fleet.dialect.losses_max);
    let mut victims = fleet.others(fleet.started_last);
    while victims.len() > count {
        victims.remove(fleet.prng.below(victims.len() as u64) as usize);
    }
    fleet.write_without(&victims);
}

/// Restarts a voter with SIGINT, which stops every kind of server gracefully. SIGTERM would make a
/// Consul server leave the cluster.
fn restart(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.stop(server, Signal::INT);
    fleet.start_until_ready(&[server]);
}

/// Kills and restarts all servers, to check that every acknowledged change is durable.
fn kill_all(fleet: &mut Fleet) {
    let voters = fleet.voters.clone();
    for server in &voters {
        fleet.kill(*server);
    }
    fleet.start_until_ready(&voters);
}
