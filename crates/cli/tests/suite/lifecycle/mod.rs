//! Members come, move and go under a script that never waits: it takes each reply and each green probe as permission
//! to destroy the next machine.
//!
//! `fleet` has the processes. Each dialect has a module with its start line, its probe and its steps. The tests here
//! run random steps, and `regressions` has the sequences that once lost a cluster.
//!
//! `cargo xtask test` runs a few steps, and `cargo xtask lifecycle` a hundred.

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

/// The steps of every dialect. Only a kill shows whether the step before it was really done, so kills are frequent.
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

/// The script asks no more of Trimaran than etcd gives.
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
    fleet.found(1);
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

/// Spares the voter that started last, so that the quorum depends on it.
fn kill_minority(fleet: &mut Fleet) {
    let count = ((fleet.voters.len() - 1) / 2).min(fleet.dialect.losses_max);
    let mut victims = fleet.others(fleet.started_last);
    while victims.len() > count {
        victims.remove(fleet.prng.below(victims.len() as u64) as usize);
    }
    fleet.write_without(&victims);
}

/// SIGINT stops a server of any dialect in good order. At SIGTERM, Consul's would leave.
fn restart(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.stop(server, Signal::INT);
    fleet.start_until_ready(&[server]);
}

/// What a reply has promised must also be on the disks.
fn kill_all(fleet: &mut Fleet) {
    let voters = fleet.voters.clone();
    for server in &voters {
        fleet.kill(*server);
    }
    fleet.start_until_ready(&voters);
}
