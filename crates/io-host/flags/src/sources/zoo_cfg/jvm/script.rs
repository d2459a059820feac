//! Follows the assignments in shell scripts such as `java.env`. It runs nothing, because a dry run must have no effects
//! and an image may have no shell. It records what it cannot follow.

use crate::env::Environment;
use crate::sources::zoo_cfg::properties::{FILE_BYTES_MAX, read_text};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::str::Chars;

/// Stands for the part of a value that only a shell could compute. No real variable can hold it.
pub(super) const UNKNOWN: char = '\0';

/// The commands that take assignments as their arguments.
const DECLARATIONS: [&str; 5] = ["declare", "export", "local", "readonly", "typeset"];

/// The commands that assign input or formatted text to the variables that they name.
const READERS: [&str; 4] = ["mapfile", "printf", "read", "readarray"];

/// Bounds the scripts that are read, and the levels of quotes and expansions.
const NESTING_MAX: usize = 32;

type Text<'a> = Peekable<Chars<'a>>;

/// The variables after the scripts that have been read.
#[derive(Default)]
pub(super) struct Shell {
    /// The variables before the first script.
    pub(super) inherited: BTreeMap<String, String>,
    pub(super) variables: BTreeMap<String, String>,
    /// The words of commands and of conditional assignments, by their script.
    pub(super) unfollowed: BTreeMap<PathBuf, String>,
    /// The scripts that include one that cannot be found.
    pub(super) incomplete: BTreeSet<PathBuf>,
    /// The scripts that evaluate code, or include it by a computed name.
    pub(super) with_computed_code: BTreeSet<PathBuf>,
    /// The properties in the text of each script, whatever the syntax around them.
    named: BTreeMap<PathBuf, BTreeSet<String>>,
    /// All that was assigned to the variables of clients.
    of_clients: String,
    visited: BTreeSet<PathBuf>,
    /// The number of open conditions, loops and functions.
    blocks: usize,
    /// The value of `blocks` outside the function that is being defined.
    function_at: Option<usize>,
}

impl Shell {
    pub(super) fn new(environment: &dyn Environment) -> Self {
        let mut shell = Self::default();
        for name in environment.names() {
            shell.inherit(&name, &environment.get(&name).unwrap_or_default());
        }
        shell
    }

    pub(super) fn inherit(&mut self, name: &str, value: &str) {
        self.inherited.insert(name.into(), value.into());
        self.variables.insert(name.into(), value.into());
    }

    /// The value of a variable, unless it is empty. It may contain [`UNKNOWN`].
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|it| !it.is_empty())
    }

    /// Reads a script once, if it exists.
    pub(super) fn source(&mut self, path: &Path) -> Result<(), String> {
        let Ok(real) = path.canonicalize() else { return Ok(()) };
        if !real.is_file() || !self.visited.insert(real) {
            return Ok(());
        }
        if self.visited.len() > NESTING_MAX {
            return Err(format!("{}: at most {NESTING_MAX} scripts are read", path.display()));
        }
        let script = read_text(path)?;
        self.named.insert(path.into(), named_properties(&script));
        let mut text = script.chars().peekable();
        let outer_blocks = self.blocks;
        let mut words = Vec::new();
        let mut is_after_operator = false;
        let mut delimiters: Vec<String> = Vec::new();
        while let Some(&next) = text.peek() {
            match next {
                '#' => while text.next_if(|it| *it != '\n').is_some() {},
                ' ' | '\t' => _ = text.next(),
                '\n' | ';' | '&' | '|' => {
                    text.next();
                    if !words.is_empty() {
                        self.command(&std::mem::take(&mut words), path, is_after_operator)?;
                        is_after_operator = matches!(next, '&' | '|');
                    }
                    if next == '\n' {
                        for delimiter in std::mem::take(&mut delimiters) {
                            skip_here_document(&mut text, &delimiter);
                        }
                    }
                }
                '<' => {
                    if std::iter::from_fn(|| text.next_if_eq(&'<')).count() == 2 {
                        while text.next_if(|it| "- \t".contains(*it)).is_some() {}
                        delimiters.push(self.word(&mut text, " \t\n;&|<>", 0));
                    }
                }
                _ => {
                    let word = self.word(&mut text, " \t\n;&|<", 0);
                    if !word.is_empty() {
                        words.push(word);
                    }
                }
            }
        }
        self.command(&words, path, is_after_operator)?;
        self.blocks = outer_blocks;
        Ok(())
    }

    /// Counts a property as unfollowed if a script names it, but no variable has it in the end. This reader knows only a
    /// part of the shell's syntax, so it cannot tell a property that the script drops from one that it has lost itself.
    pub(super) fn add_lost_properties(&mut self, matters: impl Fn(&str) -> bool) {
        for (path, options) in std::mem::take(&mut self.named) {
            for option in options {
                if matters(&option) && !self.has_option(&option) {
                    self.skip(&option, &path);
                }
            }
        }
    }

    fn has_option(&self, start: &str) -> bool {
        let texts = self.variables.values().chain(self.unfollowed.values());
        let mut words = texts.chain([&self.of_clients]).flat_map(|it| it.split_whitespace());
        words.any(|it| it.trim_start_matches(['"', '\'']).starts_with(start))
    }

    fn command(&mut self, words: &[String], path: &Path, is_guarded: bool) -> Result<(), String> {
        let mut rest = Vec::new();
        for word in words {
            if word == "function" || word.contains("()") && !word.contains(['=', ' ']) {
                self.function_at.get_or_insert(self.blocks);
            }
            match word.as_str() {
                _ if word.ends_with('{') && !word.contains('=') => self.blocks += 1,
                _ if !rest.is_empty() => rest.push(word.as_str()),
                "if" | "case" | "for" | "while" | "until" => self.blocks += 1,
                "fi" | "esac" | "done" | "}" => {
                    self.blocks = self.blocks.saturating_sub(1);
                    self.function_at = self.function_at.filter(|it| *it < self.blocks);
                }
                "then" | "else" | "do" | "export" | "readonly" => {}
                // The pattern of a `case`, or the name of a function.
                _ if word.ends_with(')') && !word.contains('=') => {}
                _ => rest.push(word.as_str()),
            }
        }
        let mut outer_blocks = self.blocks;
        self.blocks += usize::from(is_guarded);
        match rest.as_slice() {
            _ if is_computed_code(words, &rest) => {
                self.with_computed_code.insert(path.into());
            }
            ["." | "source", name, ..] if self.blocks == 0 && !Path::new(name).exists() => {
                self.incomplete.insert(path.into());
            }
            ["." | "source", name, ..] => self.source(Path::new(name))?,
            [name, "in", ..] | [name] if words.iter().any(|it| it == "for") => {
                self.variables.insert((*name).into(), UNKNOWN.into());
                self.skip(&rest.join(" "), path);
            }
            ["unset", names @ ..] if self.blocks == 0 => {
                self.variables.retain(|name, _| !names.contains(&name.as_str()));
            }
            ["unset", names @ ..] => {
                for name in names {
                    if self.get(name).is_some() {
                        self.assign(name, "", path);
                    }
                }
            }
            // The rest of the script becomes conditional.
            ["return", ..] if self.function_at.is_none() => outer_blocks += 1,
            // A ZooKeeper that runs has passed every conditional `exit`, such as that in its own `zkEnv.sh`.
            ["exit", ..] if self.blocks == 0 => outer_blocks += 1,
            _ if rest.iter().all(|it| it.contains('=') && !it.starts_with('-')) => {
                for (name, value) in rest.iter().filter_map(|it| it.split_once('=')) {
                    self.assign(name, value, path);
                }
            }
            _ => self.skip_command(&rest, path),
        }
        self.blocks = outer_blocks;
        Ok(())
    }

    /// Records a command that is not followed, and makes the variables unknown that it may fill with unread text.
    fn skip_command(&mut self, words: &[&str], path: &Path) {
        self.skip(&words.join(" ").replace("=-D", " -D"), path);
        let mut names = Vec::new();
        if let Some(reader) = words.iter().position(|it| READERS.contains(it)) {
            names.extend(["REPLY", "MAPFILE"]);
            names.extend(words.iter().skip(reader + 1));
        }
        for (name, value) in words.iter().filter_map(|it| it.split_once('=')) {
            if has_unread_options(value) {
                names.push(name.trim_end_matches('+'));
            }
        }
        for name in names {
            self.variables.insert(name.into(), UNKNOWN.into());
        }
    }

    fn assign(&mut self, target: &str, value: &str, path: &Path) {
        let name = target.trim_end_matches('+');
        let is_of_clients = name.starts_with("CLIENT_");
        if is_of_clients {
            self.of_clients.extend([" ", value]);
        }
        if self.blocks == 0 {
            let kept = if name == target { "" } else { self.get(name).unwrap_or_default() };
            self.variables.insert(name.into(), format!("{kept}{value}"));
        } else if !is_of_clients {
            self.skip(value, path);
            // Options are judged one by one. An inherited variable stays, because the usual condition is that it is not set.
            let is_options = |text: &str| text.split_whitespace().any(|it| it.starts_with('-'));
            let has_options = is_options(value) || self.get(name).is_some_and(is_options);
            let is_inherited = match self.inherited.get(name) {
                // An empty variable meets the usual condition too.
                Some(inherited) if inherited.trim().is_empty() => !has_unread_options(value),
                inherited => inherited.is_some(),
            };
            let stays_empty = value.trim().is_empty() && self.get(name).is_none();
            if !has_options && !is_inherited && !stays_empty {
                let mut unknown = String::from(UNKNOWN);
                // A space in it may begin a new option.
                if value.contains(char::is_whitespace) && has_unread_options(value) {
                    unknown.extend([' ', UNKNOWN]);
                }
                self.variables.insert(name.into(), unknown);
            } else if name == target {
                self.mark_dropped(name, value);
            }
            if has_options && has_unread_options(value) {
                self.variables.entry(name.into()).or_default().extend([' ', UNKNOWN]);
            }
        }
    }

    /// Makes the properties unknown that a script has put in a variable, and that its conditional new `value` lacks.
    fn mark_dropped(&mut self, name: &str, value: &str) {
        let Some(options) = self.variables.get_mut(name) else { return };
        let inherited = self.inherited.get(name).map_or("", String::as_str);
        let kept: BTreeSet<&str> =
            value.split_whitespace().chain(inherited.split_whitespace()).collect();
        let mut marked = String::new();
        for piece in options.split_inclusive(char::is_whitespace) {
            if piece.contains("-D") && !kept.contains(piece.trim_end()) {
                marked += &piece.replacen('=', &format!("={UNKNOWN}"), 1);
            } else {
                marked += piece;
            }
        }
        *options = marked;
    }

    fn skip(&mut self, words: &str, path: &Path) {
        self.unfollowed.entry(path.into()).or_default().extend([" ", words]);
    }

    /// Reads up to one of `ends`, which it leaves. It removes quotes, and expands variables.
    fn word(&mut self, text: &mut Text<'_>, ends: &str, depth: usize) -> String {
        let is_quoted = ends == "\"";
        let mut word = String::new();
        while let Some(next) = text.next_if(|it| !ends.contains(*it)) {
            match next {
                _ if depth > NESTING_MAX || word.len() > FILE_BYTES_MAX => word = UNKNOWN.into(),
                '\\' => match text.next() {
                    None | Some('\n') => {}
                    Some(it) if is_quoted && !"\"\\$`".contains(it) => word.extend(['\\', it]),
                    Some(it) => word.push(it),
                },
                '\'' if !is_quoted => word.extend(text.take_while(|it| *it != '\'')),
                '"' => word += &self.enclosed(text, "\"", depth),
                '`' => word += &computed(&self.enclosed(text, "`", depth)),
                '(' if ends == ")" => word += &self.enclosed(text, ")", depth),
                '$' => word += &self.expansion(text, depth),
                _ => word.push(next),
            }
        }
        word
    }

    fn enclosed(&mut self, text: &mut Text<'_>, end: &str, depth: usize) -> String {
        let inner = self.word(text, end, depth + 1);
        text.next();
        inner
    }

    /// Reads what follows a `$`.
    fn expansion(&mut self, text: &mut Text<'_>, depth: usize) -> String {
        if text.next_if_eq(&'(').is_some() {
            return computed(&self.enclosed(text, ")", depth));
        }
        let has_braces = text.next_if_eq(&'{').is_some();
        let mut name = String::new();
        while let Some(letter) = text.next_if(|it| it.is_ascii_alphanumeric() || *it == '_') {
            name.push(letter);
        }
        let operation = if has_braces { self.enclosed(text, "}", depth) } else { String::new() };
        let is_argument = name.starts_with(|it: char| it.is_ascii_digit())
            || name.is_empty() && !has_braces && text.next_if(|it| "@*".contains(*it)).is_some();
        if is_argument {
            return computed(&operation);
        }
        let assigned = operation.trim_start_matches(':').strip_prefix('=');
        if self.get(&name).is_none() && assigned.is_some_and(has_unread_options) {
            self.variables.insert(name.clone(), UNKNOWN.into());
        }
        let value = self.get(&name).unwrap_or_default();
        if let Some(alternative) = operation.trim_start_matches(':').strip_prefix('+') {
            return match value {
                "" => String::new(),
                _ if !value.starts_with(UNKNOWN) => alternative.into(),
                // A space in it may begin a new option.
                _ if alternative.contains(char::is_whitespace) => {
                    format!(" {}", computed(alternative))
                }
                _ => computed(alternative),
            };
        }
        match operation.trim_start_matches(':').strip_prefix(['-', '=']) {
            Some(default) => self.get(&name).unwrap_or(default).into(),
            // An edit such as `${NAME/A/B}` may keep the properties of the value.
            None if !operation.is_empty() => computed(&format!("{value} {operation}")),
            None if name.is_empty() => "$".into(),
            None => value.into(),
        }
    }
}

/// Each `-D` outside the comments, up to the first character that a shell may interpret.
fn named_properties(script: &str) -> BTreeSet<String> {
    let mut options = BTreeSet::new();
    for line in script.lines() {
        let words = line.split_whitespace().take_while(|it| !it.starts_with('#'));
        for piece in words.flat_map(|word| word.split(|it: char| "\"'`$\\;&|<>(){}".contains(it))) {
            if let Some((_, rest)) = piece.split_once("-D") {
                options.insert(format!("-D{rest}"));
            }
        }
    }
    options
}

fn skip_here_document(text: &mut Text<'_>, delimiter: &str) {
    while text.peek().is_some() {
        let line: String = text.by_ref().take_while(|it| *it != '\n').collect();
        if line.trim_start_matches('\t') == delimiter {
            break;
        }
    }
}

/// Whether a command runs text that may set any variable. `rest` is its `words` without the leading keywords.
fn is_computed_code(words: &[String], rest: &[&str]) -> bool {
    let is_declaration = words.iter().any(|it| DECLARATIONS.contains(&it.as_str()));
    // ZooKeeper's own script has `if $cygwin`.
    let is_condition =
        matches!(words, [.., it, _] if ["if", "while", "until"].contains(&it.as_str()));
    match rest {
        ["eval", ..] => true,
        ["." | "source", name, ..] => name.contains(UNKNOWN) || is_pipe(name),
        [code] => code.starts_with(UNKNOWN) && !is_condition,
        _ => is_declaration && rest.iter().any(|it| it.starts_with(UNKNOWN)),
    }
}

/// Whether a file name stands for the output of a command. The reader has dropped the `<` of `<(…)`.
fn is_pipe(name: &str) -> bool {
    name.starts_with('(') || name == "/dev/stdin" || name.starts_with("/dev/fd/")
}

/// Whether an option of Java stands for the content of a file, or for text that only a shell could compute.
pub(super) fn is_unread(option: &str) -> bool {
    let name = option.split_once('=').map_or(option, |(name, _)| name);
    let has_computed_name = name.starts_with("-D") && name.contains(UNKNOWN);
    has_computed_name || name.starts_with([UNKNOWN, '@']) || name.starts_with("-XX:VMOptionsFile")
}

fn has_unread_options(options: &str) -> bool {
    options.split_whitespace().any(is_unread)
}

/// What `code` expands to. The properties in it stay with an unknown value, so that they are noticed, but not used.
fn computed(code: &str) -> String {
    let mut result = String::from(UNKNOWN);
    for word in code.split_whitespace().filter(|it| it.starts_with("-D")) {
        result += &format!(" {word}{UNKNOWN}");
    }
    result
}
