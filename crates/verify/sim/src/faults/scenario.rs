//! Parses scenarios, which are hand-written fault schedules.
//!
//! The format is line-based. The leading `#` comment lines describe the scenario. They are followed
//! by settings and commands, one per line:
//!
//! ```text
//! # An isolated leader must not acknowledge writes.
//! nodes 3
//! theme mixed
//! time 4s
//! calls 4 callers 2 watchers 1 holders 3 keys
//! pause 20ms
//! at 1s cut leader
//! at 2s heal
//! ```
//!
//! `at TIME` is followed by one of these commands:
//!
//! | Command | Effect |
//! |---|---|
//! | `kill NODE`, `power NODE` | Kills the process, or cuts the machine's power. |
//! | `start NODE`, `leave NODE` | Starts the node, or shuts it down gracefully. |
//! | `pause NODE TIME` | Pauses the process. |
//! | `slow NODE TIME`, `hang NODE TIME` | Makes the disk slow or unresponsive. |
//! | `fill NODE`, `free NODE`, `lose NODE` | Fills the disk, frees space on it, or destroys it. |
//! | `jump NODE TIME` | Moves the clock forward. |
//! | `cut NODE` | Isolates the node. |
//! | `cut NODE NODE`, `cut NODE to NODE` | Cuts a link in both directions, or in one. |
//! | `delay NODE NODE TIME` | Delays the messages on a link by up to that time. |
//! | `heal`, `heal NODE` | Ends all network faults, or those of one node. |
//! | `move NODE` | Transfers leadership to the node. |
//! | `put NODE KEY VALUE` | Writes a key through the node. |
//! | `get NODE KEY [LEVEL]` | Reads a key: `linearizable`, `session`, `bounded` or `eventual`. |
//! | `lock NODE CLIENT` | Lets the named client try to acquire the lock, with a lease of 2 s. |
//! | `stall NODE CLIENT` | Stops the client from renewing its lease. |
//! | `store NODE CLIENT VALUE [fenced]` | Writes the key `file`, optionally with a fencing token. |
//!
//! `NODE` is `n1`, `n2`, …, `leader`, `follower`, `follower2`, …, `others` (all followers except
//! the first) or `all`.
//!
//! The setting `manual` removes the random clients, and slows down the network and disks so that a
//! run can be watched in the playground. `checkpoint 500 bytes` sets how much log a node writes
//! between checkpoints.
//!
//! Three more settings add requirements or load:
//!
//! - `settle 4 elections` requires a stable leader and an acknowledged write within that many
//!   election timeouts after the last cut, pause or hung disk.
//! - `churn 100 shards` continually creates and deletes keyspaces with up to that many shards.
//! - `leases 2 elections` requires an unrenewed lease to expire despite leader changes. It may be
//!   late by one TTL, plus that many election timeouts per new leader.

use crate::params::{Params, Theme};
use crate::record::calls::ClientRequest;
use base::consistency::Level;
use core::fmt;
use core::time::Duration;

/// The built-in scenarios.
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
    ("lost-transferee", include_str!("../../scenarios/lost-transferee.txt")),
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

/// The supported cluster sizes.
pub const SIZES: &[usize] = &[1, 2, 3, 4, 5, 6, 7];

/// The maximum duration of a scenario.
const TIME_MAX: Duration = Duration::from_secs(600);

/// The maximum delay on a link. Delayed messages still hold up their connection after the link has
/// healed, so a longer delay could fail the liveness check.
const DELAY_MAX: Duration = Duration::from_secs(2);

/// The maximum length of a key, a value or a client's name.
const WORD_CHARS_MAX: usize = 16;

/// The staleness that a `bounded` read accepts.
const STALENESS_MAX: Duration = Duration::from_secs(1);

/// A fault schedule with its settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scenario {
    /// The name or file path by which the scenario was selected.
    pub name: String,
    /// The description from the leading comment lines.
    pub about: String,
    /// The theme that provides all parameters that the scenario does not set.
    pub theme: Option<Theme>,
    nodes: Option<usize>,
    time: Option<Duration>,
    clients: Option<usize>,
    watchers: Option<usize>,
    holders: Option<usize>,
    keys: Option<u64>,
    think_time: Option<Duration>,
    checkpoint_bytes: Option<u64>,
    /// Whether the scenario has the setting `manual`.
    pub is_manual: bool,
    /// Whether the run ends without recovering the cluster and checking its history.
    pub(crate) skips_recovery: bool,
    /// The maximum shard count of keyspaces that are continually created and deleted.
    churn: Option<u64>,
    /// The number of election timeouts after the last cut within which the cluster must have a
    /// stable leader and acknowledge a write.
    pub settle: Option<u32>,
    /// The number of election timeouts by which each new leader may delay the expiry of an
    /// unrenewed lease.
    pub leases: Option<u32>,
    /// The steps, in order.
    pub steps: Vec<ScenarioStep>,
}

/// A command and the time at which it is executed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScenarioStep {
    /// The time since the start of the run.
    pub at: Duration,
    /// The command to execute.
    pub order: ScenarioCommand,
}

/// Selects the nodes that a command applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeSelector {
    /// The node with this index.
    Node(usize),
    /// The current leader.
    Leader,
    /// The current follower with this zero-based index.
    Follower(usize),
    /// All current followers except the first.
    Others,
    /// Every node.
    All,
}

/// A scenario command.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the module documentation describes each command")]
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
    Delay(NodeSelector, NodeSelector, Duration),
    HealOne(Option<NodeSelector>),
    Fill(NodeSelector),
    Free(NodeSelector),
    Lose(NodeSelector),
    Leave(NodeSelector),
    Move(NodeSelector),
    Request(NodeSelector, ClientRequest),
}

/// A syntax error and its position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScenarioError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The position of the word within the line, starting at 1.
    pub word: usize,
    /// A description of the error.
    pub what: String,
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, word {}: {}", self.line, self.word, self.what)
    }
}

/// Returns the name and description of each built-in scenario.
#[must_use]
pub fn named() -> Vec<(&'static str, String)> {
    NAMED.iter().map(|(name, text)| (*name, about(text))).collect()
}

/// Returns the source text of a built-in scenario.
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
    /// Parses a scenario.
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
                let nodes = words.number("the number of nodes")?;
                let known = SIZES.iter().copied().find(|it| *it as u64 == nodes);
                self.nodes = Some(known.ok_or_else(|| words.bad("expected 1 to 7 nodes"))?);
            }
            "theme" => {
                let word = words.next("a theme")?;
                let theme = Theme::ALL.iter().find(|theme| theme.word() == word).copied();
                let all: Vec<&str> = Theme::ALL.iter().map(|theme| theme.word()).collect();
                let why =
                    || words.bad(&format!("unknown theme; expected one of {}", all.join(", ")));
                self.theme = Some(theme.ok_or_else(why)?);
            }
            "time" => self.time = Some(words.time()?),
            "pause" => self.think_time = Some(words.time()?),
            "manual" => self.is_manual = true,
            "checkpoint" => self.checkpoint_bytes = Some(words.bytes()?),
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
                let known = "nodes, theme, time, calls, pause, manual, checkpoint, churn, \
                             settle, leases or at";
                return Err(words.bad(&format!("unknown setting; expected {known}")));
            }
        }
        Ok(())
    }

    fn read_calls(&mut self, words: &mut LineTokens<'_>) -> Result<(), ScenarioError> {
        let count = words.number("a count")?;
        let few = usize::try_from(count).ok().filter(|count| *count <= 64);
        let few = few.ok_or_else(|| words.bad("the maximum is 64"))?;
        match words.next("callers, watchers, holders or keys")? {
            "callers" => self.clients = Some(few),
            "watchers" => self.watchers = Some(few),
            "holders" => self.holders = Some(few),
            "keys" if few > 0 => self.keys = Some(count),
            _ => {
                return Err(
                    words.bad("expected callers, watchers, holders or keys (at least 1 key)")
                );
            }
        }
        Ok(())
    }

    /// Returns the duration of the fault phase.
    #[must_use]
    pub fn time(&self) -> Duration {
        self.time.unwrap_or_default()
    }

    /// Ends the run at `time`, without recovering the cluster or checking its history.
    pub const fn stop_at(&mut self, time: Duration) {
        self.time = Some(time);
        self.skips_recovery = true;
    }

    /// Returns the time of the last cut, pause or hung disk.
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

    /// Disables random faults, and applies the scenario's settings.
    pub(crate) fn set(&self, params: &mut Params) {
        params.quiet();
        if self.is_manual {
            params.make_manual();
        }
        params.checkpoint_bytes = self.checkpoint_bytes.unwrap_or(params.checkpoint_bytes);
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
    "kill", "power", "start", "pause", "slow", "hang", "jump", "cut", "heal", "fill", "free",
    "lose", "leave", "move", "delay", "put", "get", "lock", "stall", "store",
];

fn order(words: &mut LineTokens<'_>, size: usize) -> Result<ScenarioCommand, ScenarioError> {
    let verb = words.next("a command")?;
    if !VERBS.contains(&verb) {
        return Err(words.bad(&format!("unknown command; expected one of {}", VERBS.join(", "))));
    }
    if verb == "heal" && !words.left() {
        return Ok(ScenarioCommand::HealOne(None));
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
        "heal" => ScenarioCommand::HealOne(Some(selector)),
        "fill" => ScenarioCommand::Fill(selector),
        "free" => ScenarioCommand::Free(selector),
        "lose" => ScenarioCommand::Lose(selector),
        "leave" => ScenarioCommand::Leave(selector),
        "move" => ScenarioCommand::Move(selector),
        "delay" => ScenarioCommand::Delay(selector, words.selector(size)?, words.delay()?),
        "put" | "get" | "lock" | "stall" | "store" => {
            ScenarioCommand::Request(selector, request(verb, words)?)
        }
        _ if !words.left() => ScenarioCommand::Isolate(selector),
        _ if words.peek() == Some("to") => {
            words.next("to")?;
            ScenarioCommand::OneWay(selector, words.selector(size)?)
        }
        _ => ScenarioCommand::Between(selector, words.selector(size)?),
    })
}

fn request(verb: &str, words: &mut LineTokens<'_>) -> Result<ClientRequest, ScenarioError> {
    Ok(match verb {
        "put" => ClientRequest::Put { key: words.name("a key")?, value: words.name("a value")? },
        "get" => ClientRequest::Get { key: words.name("a key")?, level: words.level()? },
        "lock" => ClientRequest::Lock { client: words.name("a client")? },
        "stall" => ClientRequest::Stall { client: words.name("a client")? },
        _ => ClientRequest::Store {
            client: words.name("a client")?,
            value: words.name("a value")?,
            is_fenced: words.peek() == Some("fenced") && words.next("fenced").is_ok(),
        },
    })
}

/// The words of one line, and the position of the parser.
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
        word.ok_or_else(|| self.fault(format!("expected {wanted}")))
    }

    fn end(&mut self) -> Result<(), ScenarioError> {
        match self.peek() {
            None => Ok(()),
            Some(word) => {
                self.read += 1;
                Err(self.fault(format!("unexpected extra word {word:?}")))
            }
        }
    }

    fn number(&mut self, wanted: &str) -> Result<u64, ScenarioError> {
        let word = self.next(wanted)?;
        word.parse().map_err(|_| self.fault(format!("{word:?} is not a number")))
    }

    fn time(&mut self) -> Result<Duration, ScenarioError> {
        let word = self.next("a duration such as 500ms or 2s")?;
        let split = word.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(word.len());
        let (number, unit) = word.split_at(split);
        let time = match (number.parse::<u32>(), unit) {
            (Ok(number), "ms") => Some(Duration::from_millis(number.into())),
            (Ok(number), "s") => Some(Duration::from_secs(number.into())),
            _ => None,
        };
        let why = || {
            self.fault(format!(
                "invalid duration {word:?}; expected a value such as 500ms or 2s, up to 600s"
            ))
        };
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
                "unknown node {word:?}; expected n1 to n{size}, leader, follower, others or all"
            ))
        };
        number("n").map(NodeSelector::Node).or(follower).ok_or_else(why)
    }

    fn delay(&mut self) -> Result<Duration, ScenarioError> {
        let delay = self.time()?;
        if delay > DELAY_MAX {
            return Err(self.bad(&format!("expected at most {} s", DELAY_MAX.as_secs())));
        }
        Ok(delay)
    }

    fn name(&mut self, wanted: &str) -> Result<String, ScenarioError> {
        let word = self.next(wanted)?;
        if word.len() > WORD_CHARS_MAX || !word.chars().all(|it| it.is_ascii_alphanumeric()) {
            return Err(self.bad(&format!("expected up to {WORD_CHARS_MAX} letters and digits")));
        }
        Ok(word.to_owned())
    }

    fn level(&mut self) -> Result<Level, ScenarioError> {
        if !self.left() {
            return Ok(Level::Linearizable);
        }
        match self.next("a consistency level")? {
            "linearizable" => Ok(Level::Linearizable),
            "session" => Ok(Level::Session),
            "bounded" => Ok(Level::bounded(STALENESS_MAX)),
            "eventual" => Ok(Level::Eventual),
            _ => Err(self.bad("expected linearizable, session, bounded or eventual")),
        }
    }

    fn bytes(&mut self) -> Result<u64, ScenarioError> {
        let count = self.number("a number of bytes")?;
        if count < 100 {
            return Err(self.bad("expected at least 100 bytes"));
        }
        match self.next("the word `bytes`")? {
            "bytes" => Ok(count),
            _ => Err(self.bad("expected the word `bytes`")),
        }
    }

    fn elections(&mut self) -> Result<u32, ScenarioError> {
        let count = self.number("a number of election timeouts")?;
        let few = u32::try_from(count).ok().filter(|count| (1..=100).contains(count));
        let few = few.ok_or_else(|| self.bad("expected 1 to 100 election timeouts"))?;
        match self.next("the word `elections`")? {
            "elections" => Ok(few),
            _ => Err(self.bad("expected the word `elections`")),
        }
    }

    fn shards(&mut self) -> Result<u64, ScenarioError> {
        let count = self.number("a number of shards")?;
        if !(1..=1_000).contains(&count) {
            return Err(self.bad("expected 1 to 1000 shards"));
        }
        match self.next("the word `shards`")? {
            "shards" => Ok(count),
            _ => Err(self.bad("expected the word `shards`")),
        }
    }

    /// Returns an error about the last word that was read.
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
            "# A.\nnodes 5\nat 1s cut n1 to n2 # so\n\nat 1500ms pause leader 200ms\nat 2s heal";
        let scenario = Scenario::parse(text).expect("a scenario");
        let orders: Vec<ScenarioCommand> =
            scenario.steps.into_iter().map(|step| step.order).collect();
        let wanted = [
            ScenarioCommand::OneWay(NodeSelector::Node(0), NodeSelector::Node(1)),
            ScenarioCommand::Pause(NodeSelector::Leader, Duration::from_millis(200)),
            ScenarioCommand::HealOne(None),
        ];
        assert_eq!(orders, wanted);
    }

    #[test]
    fn an_error_names_its_line_and_word() {
        let says = |text: &str| Scenario::parse(text).expect_err(text).to_string();
        for (text, wanted) in [
            ("nodes 8", "line 1, word 2: \"8\": expected 1 to 7 nodes"),
            ("nodes 3\n\nat 1s cut n4", "line 3, word 4: unknown node \"n4\"; expected n1 to n3"),
            ("at soon kill n1", "line 1, word 2: invalid duration \"soon\""),
            ("at 1s explode", "line 1, word 3: \"explode\": unknown command"),
            ("at 1s hang n1 soon", "line 1, word 5: invalid duration \"soon\""),
            ("at 1s kill", "line 1, word 4: expected a node"),
            ("at 1s kill n1 n2", "line 1, word 5: unexpected extra word \"n2\""),
            ("settle 4 hours", "line 1, word 3: \"hours\": expected the word `elections`"),
            ("theme weather", "line 1, word 2: \"weather\": unknown theme"),
            ("calls 3 cats", "line 1, word 3: \"cats\": expected callers"),
            ("calls 0 keys", "line 1, word 3"),
            ("at 1s put n1 x", "line 1, word 6: expected a value"),
            ("at 1s put n1 x <b>", "line 1, word 6: \"<b>\": expected up to 16 letters"),
            ("at 1s get n1 x soon", "line 1, word 6: \"soon\": expected linearizable"),
            ("at 1s delay n1 n2 30s", "line 1, word 6: \"30s\": expected at most 2 s"),
            ("checkpoint 1 bytes", "line 1, word 2: \"1\": expected at least 100"),
            ("dance", "line 1, word 1: \"dance\": unknown setting"),
        ] {
            let text = says(text);
            assert!(text.starts_with(wanted), "{text}: {text}");
        }
    }
}
