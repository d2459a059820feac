//! Lists the runs to try when testing a mutant, starting with the one that last detected it.

use core::fmt;
use sim::Options;
use sim::faults::scenario;
use sim::faults::scenario::Scenario;
use sim::params::{Network, ProtocolKind, Theme};

/// The number of seeds to try for each combination of theme and protocol.
const SEEDS: u64 = 300;
/// The number of seeds to try with the protocol and theme or scenario that last detected the
/// mutant.
const NEAR: u64 = 6000;

/// Identifies a simulation run. The text format is `raft/checkpoints/177`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunId<'a> {
    protocol: ProtocolKind,
    /// The name of a theme, or `any` to let the seed choose one. It can also name a scenario, for
    /// mutants that violate a requirement that only this scenario checks.
    about: &'a str,
    seed: u64,
}

/// Returns the mutants in `mutants.txt`, each with the run that last detected it.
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
    /// Returns the runs that may detect a mutant, most likely first: the run that last detected it,
    /// then other seeds with the same settings, and then all themes and protocols.
    pub(crate) fn all(name: &str) -> impl Iterator<Item = Self> {
        let last = table().find(|(known, _)| *known == name).map(|(_, run_id)| run_id);
        let near =
            last.into_iter().flat_map(|last| (0..NEAR).map(move |seed| Self { seed, ..last }));
        last.into_iter().chain(near).chain((0..SEEDS).flat_map(Self::kinds))
    }

    /// Returns the runs for one seed: every theme under every protocol. The first three seeds also
    /// run the scenarios that have a `settle` requirement.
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

    /// Returns the simulator options for this run.
    pub(crate) fn options(self) -> Options {
        let Self { protocol, about, seed } = self;
        let theme = Theme::ALL.iter().copied().find(|theme| theme.word() == about);
        let drawn = theme.is_some() || about == "any";
        let scenario = if drawn { None } else { scenario(about) };
        assert!(drawn || scenario.is_some(), "no world is about {about}");
        // Run scenarios with five nodes, so that a minority can have more than one node.
        let nodes = scenario.is_some().then_some(5);
        // Dropping individual messages exposes more bugs.
        let network = Some(Network::Lossy);
        Options { seed, theme, protocol, nodes, scenario, network, ..Options::default() }
    }
}

impl fmt::Display for RunId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.protocol.name(), self.about, self.seed)
    }
}
