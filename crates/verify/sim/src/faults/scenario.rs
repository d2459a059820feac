//! Parses scenarios: hand-written fault schedules.
//!
//! The format is line-based. Leading lines that begin with `#` describe the scenario. Settings and commands follow,
//! one per line.
//!
//! ```text
//! # A leader that reaches nobody must not go on.
//! nodes 3
//! theme mixed
//! time 4s
//! calls 4 callers 2 watchers 1 holders 3 keys
//! pause 20ms
//! at 1s cut leader
//! at 2s mend
//! ```
//!
//! `at TIME` is followed by one of `kill`, `power`, `start`, `cut`, `fill`,
//! `free`, `lose` or `leave` with a node, `pause NODE TIME`, `slow NODE TIME` or
//! `hang NODE TIME` (its disk), `jump NODE TIME` (its clock), `cut NODE NODE`
//! (both ways), `cut NODE to NODE` (one way), `move NODE` (leadership goes
//! there) or `mend [NODE]`. A node is `n1`, `n2` …, `leader`, `follower`,
//! `follower2` … or `all`; `others` are the followers but the first.
//!
//! `settle 4 elections` requires a stable leader and an acknowledged write within that many election timeouts of the
//! last cut, pause or hung disk. `churn 100 shards` continually creates and deletes keyspaces of up to that many
//! shards. `leases 2 elections` requires an unrenewed lease to expire despite leader changes: at most one TTL late,
//! plus that many election timeouts per new leader.

use crate::params::{Params, Theme};
use core::fmt;
use core::time::Duration;

/// The scenarios that are part of the program.
const NAMED: &[(&str, &str)] = &[
    ("chained", include_str!("../../scenarios/chained.txt")),
    ("constrained", include_str!("../../scenarios/constrained.txt")),
    ("crash-recovery", include_str!("../../scenarios/crash-recovery.txt")),
    ("full-disk", include_str!("../../scenarios/full-disk.txt")),
    ("deaf-follower", include_str!("../../scenarios/deaf-follower.txt")),
    ("deaf-leader", include_str!("../../scenarios/deaf-leader.txt")),
    ("deleted-keyspaces", include_str!("../../scenarios/deleted-keyspaces.txt")),
    ("forgotten-users", include_str!("../../scenarios/forgotten-users.txt")),
    ("hand-over", include_str!("../../scenarios/hand-over.txt")),
    ("hung-disk", include_str!("../../scenarios/hung-disk.txt")),
    ("lost-disk", include_str!("../../scenarios/lost-disk.txt")),
    ("lost-heir", include_str!("../../scenarios/lost-heir.txt")),
    ("minority-leader", include_str!("../../scenarios/minority-leader.txt")),
    ("missed-users", include_str!("../../scenarios/missed-users.txt")),
    ("non-voting-leader", include_str!("../../scenarios/non-voting-leader.txt")),
    ("one-way", include_str!("../../scenarios/one-way.txt")),
    ("power-cut", include_str!("../../scenarios/power-cut.txt")),
    ("quick-successors", include_str!("../../scenarios/quick-successors.txt")),
    ("quiet", include_str!("../../scenarios/quiet.txt")),
    ("quorum-loss", include_str!("../../scenarios/quorum-loss.txt")),
    ("silent-leader", include_str!("../../scenarios/silent-leader.txt")),
    ("slow-leader", include_str!("../../scenarios/slow-leader.txt")),
    ("split-vote", include_str!("../../scenarios/split-vote.txt")),
    ("weak-reads", include_str!("../../scenarios/weak-reads.txt")),
];

/// The numbers of nodes that a cluster may have.
pub const SIZES: &[usize] = &[1, 2, 3, 4, 5, 6, 7];

/// The longest scenario.
const TIME_MAX: Duration = Duration::from_secs(600);

/// A fault schedule with its settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scenario {
    /// Under which name it was asked for.
    pub name: String,
    /// What it is about, in a sentence.
    pub about: String,
    /// What the rest of the world is like.
    pub theme: Option<Theme>,
    nodes: Option<usize>,
    time: Option<Duration>,
    clients: Option<usize>,
    watchers: Option<usize>,
    holders: Option<usize>,
    keys: Option<u64>,
    think_time: Option<Duration>,
    /// The most shards of keyspaces that are made and deleted all the time.
    churn: Option<u64>,
    /// Within how many election timeouts of the last cut there must be a leader
    /// who stays, and a write.
    pub settle: Option<u32>,
    /// How many election timeouts a new leader may cost a lease that nobody renews.
    pub leases: Option<u32>,
    /// The steps, in order.
    pub steps: Vec<ScenarioStep>,
}

/// A command and its time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScenarioStep {
    /// How long after the beginning.
    pub at: Duration,
    /// What is to be done.
    pub order: ScenarioCommand,
}

/// Selects the nodes that a command applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeSelector {
    /// This one.
    Node(usize),
    /// The current leader.
    Leader,
    /// The current follower with this index, from 0.
    Follower(usize),
    /// All current followers but the first.
    Others,
    /// Every node.
    All,
}

/// A scenario command.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the words of the format say it")]
pub enum ScenarioCommand {
    Kill(NodeSelector),
    Power(NodeSelector),
    Start(NodeSelector),
    Pause(NodeSelector, Duration),
    Slow(NodeSelector, Duration),
    Hang(NodeSelector, Duration),
    Jump(NodeSelector, Duration),
    Isolate(NodeSelector),
    Between(NodeSelector, NodeSelector),
    OneWay(NodeSelector, NodeSelector),
    Mend(Option<NodeSelector>),
    Fill(NodeSelector),
    Free(NodeSelector),
    Lose(NodeSelector),
    Leave(NodeSelector),
    Move(NodeSelector),
}

/// A syntax error and its position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScenarioError {
    /// The line, from 1.
    pub line: usize,
    /// The word in it, from 1.
    pub word: usize,
    /// What is wrong.
    pub what: String,
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, word {}: {}", self.line, self.word, self.what)
    }
}

/// The names of the scenarios that are part of the program, each with its sentence.
#[must_use]
pub fn named() -> Vec<(&'static str, String)> {
    NAMED.iter().map(|(name, text)| (*name, about(text))).collect()
}

/// The text of the scenario of this name.
#[must_use]
pub fn text(name: &str) -> Option<&'static str> {
    NAMED.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

fn about(text: &str) -> String {
    let lines = text.lines().take_while(|line| line.starts_with('#'));
    let words: Vec<&str> = lines.map(|line| line.trim_start_matches('#').trim()).collect();
    words.join(" ")
}

impl Scenario {
    /// Reads a scenario.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let mut scenario = Self { about: about(text), ..Self::default() };
        for (number, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default();
            let mut words = LineTokens::new(number + 1, line);
            if words.left() {
                scenario.read(&mut words)?;
                words.end()?;
            }
        }
        let size = scenario.nodes.unwrap_or(3);
        scenario.nodes = Some(size);
        scenario.time.get_or_insert(Duration::from_secs(4));
        Ok(scenario)
    }

    fn read(&mut self, words: &mut LineTokens<'_>) -> Result<(), ScenarioError> {
        match words.next("a setting or `at`")? {
            "nodes" => {
                let nodes = words.number("1 to 7")?;
                let known = SIZES.iter().copied().find(|it| *it as u64 == nodes);
                self.nodes = Some(known.ok_or_else(|| words.bad("a cluster has 1 to 7 nodes"))?);
            }
            "theme" => {
                let word = words.next("a theme")?;
                let theme = Theme::ALL.iter().find(|theme| theme.word() == word).copied();
                let all: Vec<&str> = Theme::ALL.iter().map(|theme| theme.word()).collect();
                let why = || words.bad(&format!("a theme is one of {}", all.join(", ")));
                self.theme = Some(theme.ok_or_else(why)?);
            }
            "time" => self.time = Some(words.time()?),
            "pause" => self.think_time = Some(words.time()?),
            "churn" => self.churn = Some(words.shards()?),
            "settle" => self.settle = Some(words.elections()?),
            "leases" => self.leases = Some(words.elections()?),
            "calls" => {
                while words.left() {
                    self.read_calls(words)?;
                }
            }
            "at" => {
                let at = words.time()?;
                let order = order(words, self.nodes.unwrap_or(3))?;
                self.steps.push(ScenarioStep { at, order });
            }
            _ => {
                let known = "nodes, theme, time, calls, pause, churn, settle, leases or at";
                return Err(words.bad(&format!("a line begins with {known}")));
            }
        }
        Ok(())
    }

    fn read_calls(&mut self, words: &mut LineTokens<'_>) -> Result<(), ScenarioError> {
        let count = words.number("how many")?;
        let few = usize::try_from(count).ok().filter(|count| *count <= 64);
        let few = few.ok_or_else(|| words.bad("64 is the most"))?;
        match words.next("callers, watchers, holders or keys")? {
            "callers" => self.clients = Some(few),
            "watchers" => self.watchers = Some(few),
            "holders" => self.holders = Some(few),
            "keys" if few > 0 => self.keys = Some(count),
            _ => return Err(words.bad("there are callers, watchers, holders and keys")),
        }
        Ok(())
    }

    /// The time of the last cut, pause or hung disk.
    #[must_use]
    pub fn last_cut(&self) -> Option<Duration> {
        let cuts = self.steps.iter().filter(|step| {
            let order = &step.order;
            let cut = matches!(
                order,
                ScenarioCommand::Isolate(_)
                    | ScenarioCommand::Between(..)
                    | ScenarioCommand::OneWay(..)
            );
            cut || matches!(order, ScenarioCommand::Hang(..) | ScenarioCommand::Pause(..))
        });
        cuts.map(|step| step.at).max()
    }

    /// Disables the drawn faults and applies the scenario's settings.
    pub(crate) fn set(&self, params: &mut Params) {
        params.quiet();
        params.nodes = self.nodes.unwrap_or(params.nodes);
        params.fault_time = self.time.unwrap_or(params.fault_time);
        let load = &mut params.load;
        load.clients = self.clients.unwrap_or(load.clients);
        load.watchers = self.watchers.unwrap_or(load.watchers);
        load.holders = self.holders.unwrap_or(load.holders);
        load.keys = self.keys.unwrap_or(load.keys);
        load.think_time = self.think_time.unwrap_or(load.think_time);
        if let Some(shards) = self.churn {
            params.enable_churn(shards);
        }
    }
}

/// The command names.
const VERBS: &[&str] = &[
    "kill", "power", "start", "pause", "slow", "hang", "jump", "cut", "mend", "fill", "free",
    "lose", "leave", "move",
];

fn order(words: &mut LineTokens<'_>, size: usize) -> Result<ScenarioCommand, ScenarioError> {
    let verb = words.next("what is to be done")?;
    if !VERBS.contains(&verb) {
        return Err(words.bad(&format!("known are {}", VERBS.join(", "))));
    }
    if verb == "mend" && !words.left() {
        return Ok(ScenarioCommand::Mend(None));
    }
    let selector = words.selector(size)?;
    Ok(match verb {
        "kill" => ScenarioCommand::Kill(selector),
        "power" => ScenarioCommand::Power(selector),
        "start" => ScenarioCommand::Start(selector),
        "pause" => ScenarioCommand::Pause(selector, words.time()?),
        "slow" => ScenarioCommand::Slow(selector, words.time()?),
        "hang" => ScenarioCommand::Hang(selector, words.time()?),
        "jump" => ScenarioCommand::Jump(selector, words.time()?),
        "mend" => ScenarioCommand::Mend(Some(selector)),
        "fill" => ScenarioCommand::Fill(selector),
        "free" => ScenarioCommand::Free(selector),
        "lose" => ScenarioCommand::Lose(selector),
        "leave" => ScenarioCommand::Leave(selector),
        "move" => ScenarioCommand::Move(selector),
        _ if !words.left() => ScenarioCommand::Isolate(selector),
        _ if words.peek() == Some("to") => {
            words.next("to")?;
            ScenarioCommand::OneWay(selector, words.selector(size)?)
        }
        _ => ScenarioCommand::Between(selector, words.selector(size)?),
    })
}

/// The words of a line, with the place of the one that was read last.
struct LineTokens<'a> {
    line: usize,
    read: usize,
    words: Vec<&'a str>,
}

impl<'a> LineTokens<'a> {
    fn new(line: usize, text: &'a str) -> Self {
        Self { line, read: 0, words: text.split_whitespace().collect() }
    }

    fn left(&self) -> bool {
        self.read < self.words.len()
    }

    fn peek(&self) -> Option<&'a str> {
        self.words.get(self.read).copied()
    }

    fn next(&mut self, wanted: &str) -> Result<&'a str, ScenarioError> {
        let word = self.peek();
        self.read += 1;
        word.ok_or_else(|| self.fault(format!("{wanted} is missing")))
    }

    fn end(&mut self) -> Result<(), ScenarioError> {
        match self.peek() {
            None => Ok(()),
            Some(word) => {
                self.read += 1;
                Err(self.fault(format!("{word:?} is one word too many")))
            }
        }
    }

    fn number(&mut self, wanted: &str) -> Result<u64, ScenarioError> {
        let word = self.next(wanted)?;
        word.parse().map_err(|_| self.fault(format!("{word:?} is no number")))
    }

    fn time(&mut self) -> Result<Duration, ScenarioError> {
        let word = self.next("a time such as 500ms or 2s")?;
        let split = word.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(word.len());
        let (number, unit) = word.split_at(split);
        let time = match (number.parse::<u32>(), unit) {
            (Ok(number), "ms") => Some(Duration::from_millis(number.into())),
            (Ok(number), "s") => Some(Duration::from_secs(number.into())),
            _ => None,
        };
        let why = || self.fault(format!("{word:?} is no time such as 500ms or 2s, at most 600s"));
        time.filter(|time| *time <= TIME_MAX).ok_or_else(why)
    }

    fn selector(&mut self, size: usize) -> Result<NodeSelector, ScenarioError> {
        let word = self.next("a node")?;
        match word {
            "leader" => return Ok(NodeSelector::Leader),
            "follower" => return Ok(NodeSelector::Follower(0)),
            "others" => return Ok(NodeSelector::Others),
            "all" => return Ok(NodeSelector::All),
            _ => {}
        }
        let number = |name: &str| {
            let number = word.strip_prefix(name).and_then(|number| number.parse::<usize>().ok());
            number.and_then(|number| number.checked_sub(1)).filter(|node| *node < size)
        };
        let follower = number("follower").map(NodeSelector::Follower);
        let why = || {
            self.fault(format!(
                "{word:?} is none of n1 to n{size}, leader, follower, others and all"
            ))
        };
        number("n").map(NodeSelector::Node).or(follower).ok_or_else(why)
    }

    fn elections(&mut self) -> Result<u32, ScenarioError> {
        let count = self.number("how many election timeouts")?;
        let few = u32::try_from(count).ok().filter(|count| (1..=100).contains(count));
        let few = few.ok_or_else(|| self.bad("1 to 100 elections"))?;
        match self.next("elections")? {
            "elections" => Ok(few),
            _ => Err(self.bad("it is counted in elections")),
        }
    }

    fn shards(&mut self) -> Result<u64, ScenarioError> {
        let count = self.number("how many shards")?;
        if !(1..=1_000).contains(&count) {
            return Err(self.bad("1 to 1000 shards"));
        }
        match self.next("shards")? {
            "shards" => Ok(count),
            _ => Err(self.bad("these are shards")),
        }
    }

    /// An error about the last token read.
    fn bad(&self, what: &str) -> ScenarioError {
        let word = self.read.checked_sub(1).and_then(|at| self.words.get(at)).copied();
        self.fault(format!("{:?}: {what}", word.unwrap_or_default()))
    }

    fn fault(&self, what: String) -> ScenarioError {
        ScenarioError { line: self.line, word: self.read.max(1), what }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_named_scenario_parses_and_has_a_description() {
        for (name, sentence) in named() {
            let scenario = Scenario::parse(text(name).expect("it is named")).expect(name);
            assert!(sentence.ends_with('.') && sentence.len() > 30, "{name}: {sentence}");
            let end = scenario.time.expect("a time");
            assert!(scenario.steps.iter().all(|step| step.at < end), "{name} ends too early");
        }
    }

    #[test]
    fn commands_are_parsed() {
        let text =
            "# A.\nnodes 5\nat 1s cut n1 to n2 # so\n\nat 1500ms pause leader 200ms\nat 2s mend";
        let scenario = Scenario::parse(text).expect("a scenario");
        let orders: Vec<ScenarioCommand> =
            scenario.steps.into_iter().map(|step| step.order).collect();
        let wanted = [
            ScenarioCommand::OneWay(NodeSelector::Node(0), NodeSelector::Node(1)),
            ScenarioCommand::Pause(NodeSelector::Leader, Duration::from_millis(200)),
            ScenarioCommand::Mend(None),
        ];
        assert_eq!(orders, wanted);
    }

    #[test]
    fn an_error_names_its_line_and_word() {
        let says = |text: &str| Scenario::parse(text).expect_err(text).to_string();
        for (text, wanted) in [
            ("nodes 8", "line 1, word 2: \"8\": a cluster has 1 to 7 nodes"),
            ("nodes 3\n\nat 1s cut n4", "line 3, word 4: \"n4\" is none of n1 to n3"),
            ("at soon kill n1", "line 1, word 2: \"soon\" is no time"),
            ("at 1s explode", "line 1, word 3: \"explode\": known are kill"),
            ("at 1s hang n1 soon", "line 1, word 5: \"soon\" is no time"),
            ("at 1s kill", "line 1, word 4: a node is missing"),
            ("at 1s kill n1 n2", "line 1, word 5: \"n2\" is one word too many"),
            ("settle 4 hours", "line 1, word 3: \"hours\": it is counted in elections"),
            ("theme weather", "line 1, word 2: \"weather\": a theme is one of mixed"),
            ("calls 3 cats", "line 1, word 3: \"cats\": there are callers"),
            ("calls 0 keys", "line 1, word 3"),
            ("dance", "line 1, word 1: \"dance\": a line begins with"),
        ] {
            let text = says(text);
            assert!(text.starts_with(wanted), "{text}: {text}");
        }
    }
}
