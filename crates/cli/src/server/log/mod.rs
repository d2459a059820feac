//! Sets up logging to stderr: text on a terminal, otherwise JSON with etcd's keys.

mod limit;
mod sink;

use crate::failure::Failure;
use limit::Limit;
use serde_json::Value;
use sink::Sink;
use std::fmt;
use std::io::{self, IsTerminal};
use std::time::Instant;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

/// Starts logging at `level`. Dropping the result flushes the last lines.
pub(super) fn start(level: &str) -> Result<Flush, Failure> {
    let level = filter(level).ok_or_else(|| {
        Failure::arguments(format!(
            "--log-level is {level:?}; expected debug, info, warn, error, panic or fatal"
        ))
    })?;
    let sink = Sink::start(io::stderr()).map_err(|error| Failure::io("start a thread", &error))?;
    let flush = Flush(sink.clone());
    let libraries = LIBRARIES.map(|library| (library, LevelFilter::WARN));
    let targets = Targets::new().with_default(level).with_targets(libraries);
    let builder = tracing_subscriber::fmt()
        .with_max_level(level)
        .with_writer(LineWriterFactory { sink, limit: Limit::default() });
    match io::stderr().is_terminal() {
        true => builder.compact().finish().with(targets).init(),
        false => builder.event_format(JsonLines).finish().with(targets).init(),
    }
    Ok(flush)
}

/// Waits for the last lines when it is dropped.
pub(super) struct Flush(Sink);

impl Drop for Flush {
    fn drop(&mut self) {
        self.0.flush();
    }
}

/// Makes a writer for each event.
struct LineWriterFactory {
    sink: Sink,
    limit: Limit,
}

/// Receives the line of one event, which the library writes in one call.
struct LineWriter<'a> {
    sink: &'a Sink,
    /// The number of lines suppressed before this one; `None` if this one is suppressed.
    admitted: Option<u64>,
}

impl<'a> MakeWriter<'a> for LineWriterFactory {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { sink: &self.sink, admitted: Some(0) }
    }

    /// Debug and trace events are not rate-limited.
    fn make_writer_for(&'a self, about: &Metadata<'_>) -> LineWriter<'a> {
        let limited = *about.level() <= Level::INFO;
        let admit = || self.limit.admit(about.callsite(), Instant::now());
        LineWriter { sink: &self.sink, admitted: if limited { admit() } else { Some(0) } }
    }
}

impl io::Write for LineWriter<'_> {
    /// Never fails: the library would complain on stderr, which may be what is broken.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(suppressed) = self.admitted {
            self.sink.push(sink::with_count(line.into(), "suppressed", suppressed));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Their debug events are about single frames, so at most their warnings are logged.
const LIBRARIES: [&str; 4] = ["h2", "hyper", "tonic", "tower"];

/// Maps etcd's level names to filters.
fn filter(level: &str) -> Option<LevelFilter> {
    match level {
        "debug" => Some(LevelFilter::DEBUG),
        "info" => Some(LevelFilter::INFO),
        "warn" => Some(LevelFilter::WARN),
        "error" | "panic" | "fatal" => Some(LevelFilter::ERROR),
        _ => None,
    }
}

/// One object per line: `level`, `ts`, `caller`, `msg`, then the fields.
struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let about = event.metadata();
        let level = about.level().as_str().to_lowercase();
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = EventFields::default();
        event.record(&mut fields);
        let EventFields { message, rest } = fields;
        let (caller, message) = (Value::from(about.target()), Value::from(message));
        write!(writer, r#"{{"level":"{level}","ts":"{time}","caller":{caller},"msg":{message}"#)?;
        for (name, value) in rest {
            write!(writer, ",{}:{value}", Value::from(name))?;
        }
        writeln!(writer, "}}")
    }
}

#[derive(Default)]
struct EventFields {
    message: String,
    rest: Vec<(&'static str, Value)>,
}

impl EventFields {
    fn take(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            ("message", value) => self.message = value.to_string(),
            (name, value) => self.rest.push((name, value)),
        }
    }
}

impl Visit for EventFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.take(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.take(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.take(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.take(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.take(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::filter;

    #[test]
    fn only_etcds_levels_are_levels() {
        assert!(filter("info").is_some() && filter("loud").is_none());
    }
}
