//! The parameters of the theme `startup`.

use super::{Params, ms, one_of};
use base::prng::Prng;
use core::fmt;

/// How the nodes are configured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Dialect {
    /// The founders have `--initial-cluster`, and the others `--join`.
    #[default]
    Listed,
    /// All have both, and `--bootstrap-signal`.
    Signalled,
    /// All have a `zoo.cfg`.
    Numbered,
    /// All have `-bootstrap-expect`, and each other in `-retry-join`.
    Expected,
    /// The first has `-bootstrap-expect` or `-bootstrap`, and the others join it.
    Invited,
}

/// The cluster that is to form, and how much happens to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StartupParams {
    /// How it is configured.
    pub dialect: Dialect,
    /// Its size. Each member has a second machine, for copies of its disk.
    pub members: usize,
    /// How many of them found it.
    pub founders: usize,
    /// How many episodes follow the founding.
    pub episodes: u64,
}

impl Params {
    /// No random faults. The timing is the server's default, because the times of a start are constants.
    pub(super) fn draw_startup(&mut self, prng: &mut Prng) {
        use Dialect::{Expected, Invited, Listed, Numbered, Signalled};
        self.heartbeat = ms(100);
        self.election = ms(1_000);
        self.request_timeout = ms(3_000);
        self.quiet();
        self.faults.notice = 0;
        let members = one_of(prng, &[1, 2, 3, 3, 3, 3, 3, 3, 4, 5]);
        let dialect = one_of(prng, &[Listed, Listed, Signalled, Numbered, Expected, Invited]);
        let founders = match dialect {
            Listed | Signalled => one_of(prng, &[1, 1, members.min(2), members, members]),
            Numbered => one_of(prng, &[members / 2 + 1, members]),
            Expected => members,
            Invited => one_of(prng, &[1, members]),
        };
        self.nodes = 2 * members;
        self.startup =
            Some(StartupParams { dialect, members, founders, episodes: prng.between(3, 6) });
    }
}

impl fmt::Display for StartupParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { dialect, members, founders, episodes } = self;
        write!(
            f,
            "  script {episodes} episodes, {members} members, {founders} founders, {dialect:?}"
        )
    }
}
