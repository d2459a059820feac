//! The runs in which a mutant is searched for, beginning with the one that last detected it.

use core::fmt;
use sim::Options;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::{Network, ProtocolKind, Theme};

/// Seeds that a bug may survive in each kind of world.
const SEEDS: u64 = 300;
/// The same in the kind in which it died last.
const NEAR: u64 = 6000;

/// A world, written `raft/checkpoints/177`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunId<'a> {
    protocol: ProtocolKind,
    /// A theme, `any` if the seed chooses it, or a scenario if what the bug breaks is
    /// demanded only there.
    about: &'a str,
    seed: u64,
}

/// Each bug that worlds catch, and where.
pub(crate) fn table() -> impl Iterator<Item = (&'static str, RunId<'static>)> {
    let lines = include_str!("../../../mutants.txt").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| {
        let mut words = line.split([' ', ':']);
        let read = (words.next(), words.next().and_then(RunId::read));
        let (Some(name), Some(run_id)) = read else { panic!("mutants.txt: {line}") };
        (name, run_id)
    })
}

impl RunId<'static> {
    /// Every place where a bug may be, the likeliest first: where it died last, worlds
    /// of the same kind, and then all kinds.
    pub(crate) fn all(name: &str) -> impl Iterator<Item = Self> {
        let last = table().find(|(known, _)| *known == name).map(|(_, run_id)| run_id);
        let near =
            last.into_iter().flat_map(|last| (0..NEAR).map(move |seed| Self { seed, ..last }));
        last.into_iter().chain(near).chain((0..SEEDS).flat_map(Self::kinds))
    }

    /// The worlds of a seed.
    fn kinds(seed: u64) -> impl Iterator<Item = Self> {
        let demanding = scenario::named().into_iter().map(|(name, _)| name);
        let demanding = demanding
            .filter(move |name| seed < 3 && scenario(name).is_some_and(|it| it.settle.is_some()));
        let about: Vec<&str> = Theme::ALL.iter().map(|it| it.word()).chain(demanding).collect();
        about.into_iter().flat_map(move |about| {
            ProtocolKind::ALL.iter().map(move |protocol| Self { protocol: *protocol, about, seed })
        })
    }
}

fn scenario(name: &str) -> Option<Scenario> {
    Some(Scenario::parse(scenario::text(name)?).expect("a valid scenario"))
}

impl<'a> RunId<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let mut words = text.split('/');
        let protocol = ProtocolKind::named(words.next()?)?;
        let about = words.next()?;
        Some(Self { protocol, about, seed: words.next()?.parse().ok()? })
    }

    /// What to run.
    pub(crate) fn options(self) -> Options {
        let Self { protocol, about, seed } = self;
        let theme = Theme::ALL.iter().copied().find(|theme| theme.word() == about);
        let drawn = theme.is_some() || about == "any";
        let scenario = if drawn { None } else { scenario(about) };
        assert!(drawn || scenario.is_some(), "unknown scenario or theme: {about}");
        // Of five, a minority can be more than one.
        let nodes = scenario.is_some().then_some(5);
        // Where single messages are lost, more bugs have their chance.
        let network = Some(Network::Lossy);
        Options { seed, theme, protocol, nodes, scenario, network, ..Options::default() }
    }
}

impl fmt::Display for RunId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.protocol.name(), self.about, self.seed)
    }
}
