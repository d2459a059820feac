//! Steps in which servers change their addresses but keep their disks. These steps do not apply to
//! a single server, so that even a short run reaches a multi-server cluster.

use super::fleet::{Fleet, Move, Step, VOTERS_MAX};

pub(crate) const ONE: Step =
    Step { name: "move one", voters: 2..=VOTERS_MAX, weight: 2, run: move_one };
pub(crate) const SWAP: Step =
    Step { name: "swap addresses", voters: 2..=VOTERS_MAX, weight: 1, run: swap };
pub(crate) const ALL: Step =
    Step { name: "move all", voters: 2..=VOTERS_MAX, weight: 1, run: move_all };

fn move_one(fleet: &mut Fleet) {
    let moves = [Move { server: fleet.pick_voter(), ip: fleet.new_ip() }];
    (fleet.dialect.relocate)(fleet, &moves);
}

fn swap(fleet: &mut Fleet) {
    let first = fleet.pick_voter();
    let second = fleet.pick_other(first);
    let moves = [
        Move { server: first, ip: fleet.ip(second) },
        Move { server: second, ip: fleet.ip(first) },
    ];
    (fleet.dialect.relocate)(fleet, &moves);
}

fn move_all(fleet: &mut Fleet) {
    let mut moves = Vec::new();
    for server in fleet.voters.clone() {
        moves.push(Move { server, ip: fleet.new_ip() });
    }
    (fleet.dialect.relocate)(fleet, &moves);
}

/// Kills these servers, restarts them at their new addresses, and returns their numbers.
pub(super) fn start_elsewhere(fleet: &mut Fleet, moves: &[Move]) -> Vec<usize> {
    for Move { server, ip } in moves {
        fleet.set_ip(*server, ip);
    }
    let servers: Vec<_> = moves.iter().map(|it| it.server).collect();
    for server in &servers {
        fleet.start(*server);
    }
    servers
}

/// Moves servers the way a scheduler moves pods, without any command or configuration change on the
/// other servers.
pub(super) fn restart_elsewhere(fleet: &mut Fleet, moves: &[Move]) {
    for server in start_elsewhere(fleet, moves) {
        fleet.wait_until_ready(server);
    }
}
