//! Implements `dev logs`, which prints the tail of each node's log file.

use super::state::ClusterDir;
use crate::failure::Failure;
use crate::output::write;
use serde_json::{Map, Value};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

/// Number of existing lines to print for each node.
const TAIL_LINES: usize = 20;
/// Maximum number of bytes to read at once, counted from the end of the file.
const READ_BYTES_MAX: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn print(
    home: &ClusterDir,
    only: Option<&str>,
    follow: bool,
) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let members = match only {
        Some(name) => vec![state.member(name)?],
        None => state.nodes.iter().collect(),
    };
    let mut offsets = vec![0; members.len()];
    let mut lines_max = TAIL_LINES;
    loop {
        let mut lines = Vec::new();
        for (member, offset) in members.iter().zip(&mut offsets) {
            let path = home.log(&member.node);
            let text =
                read_lines(&path, offset).map_err(|why| Failure::file("read", &path, &why))?;
            let skipped = text.lines().count().saturating_sub(lines_max);
            for line in text.lines().skip(skipped) {
                let (timestamp, text) = readable(line).unwrap_or((String::new(), line.to_owned()));
                lines.push((timestamp, format!("{}  {text}\n", member.node.name)));
            }
        }
        // Timestamps sort chronologically as strings.
        lines.sort_by(|(a, _), (b, _)| a.cmp(b));
        write(String::from_iter(lines.into_iter().map(|(_, line)| line)))?;
        if !follow {
            return Ok(());
        }
        lines_max = usize::MAX;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Formats a JSON log line for a terminal, and returns it with its full timestamp. Returns `None`
/// for other output, such as the startup banner.
fn readable(line: &str) -> Option<(String, String)> {
    let mut fields: Map<String, Value> = serde_json::from_str(line).ok()?;
    let mut take = |name| Some(fields.remove(name)?.as_str()?.to_owned());
    let timestamp = take("ts")?;
    let level = take("level")?;
    let message = take("msg")?;
    fields.remove("caller");
    // The time of day in UTC, with milliseconds.
    let time = timestamp.get(11..23)?;
    let mut text = format!("{time} {:<5} {message}", level.to_uppercase());
    for (name, value) in &fields {
        let word = value.as_str().filter(|it| !it.is_empty() && !it.contains(char::is_whitespace));
        text += &word.map_or_else(|| format!(" {name}={value}"), |word| format!(" {name}={word}"));
    }
    Some((timestamp, text))
}

/// Reads the complete lines after `offset`, and advances `offset` past them.
fn read_lines(path: &Path, offset: &mut u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    // If the file has shrunk, it was truncated or replaced, so start from the beginning.
    let start =
        if length < *offset { 0 } else { *offset }.max(length.saturating_sub(READ_BYTES_MAX));
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
    *offset = start + bytes.len() as u64;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
