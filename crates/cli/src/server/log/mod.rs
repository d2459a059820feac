//! Sets up logging: text on a terminal, otherwise JSON with etcd's keys. Under the name `etcd` it is JSON there too.

mod file;
mod limit;
mod sink;

use crate::failure::Failure;
use file::LogFile;
use flags::Program;
use limit::Limit;
use serde_json::Value;
use sink::Sink;
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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
use tracing_subscriber::{Registry, reload};

/// The name of the event that ends the process. Its level in JSON is etcd's `fatal`, which the library lacks.
pub(super) const FATAL: &str = "fatal";

/// Starts logging at `level` to etcd's `outputs`; by default to stderr.
pub(super) fn start(level: &str, outputs: &[String], format: Option<&str>) -> Result<Log, Failure> {
    let (targets, filter) = reload::Layer::new(targets(level).map_err(Failure::arguments)?);
    let is_stderr = |it: &&str| ["default", "stderr", "systemd/journal"].contains(it);
    let mut outputs: Vec<&str> =
        outputs.iter().map(|it| if is_stderr(&it.as_str()) { "stderr" } else { it }).collect();
    outputs.extend(outputs.is_empty().then_some("stderr"));
    outputs.sort_unstable();
    outputs.dedup();
    let is_terminal = outputs == ["stderr"] && io::stderr().is_terminal();
    let is_text = match format {
        // A container may have a terminal, and its log is still parsed.
        None => is_terminal && Program::current() != Program::Etcd,
        Some(format @ ("json" | "console")) => format == "console",
        Some(other) => {
            return Err(Failure::arguments(format!(
                "--log-format is {other:?}; expected json or console"
            )));
        }
    };
    let mut log = Log { sinks: Vec::new(), stale: Vec::new(), filter };
    for output in outputs {
        let sink = match output {
            "stderr" => Sink::start(io::stderr()),
            "stdout" => Sink::start(io::stdout()),
            path => {
                let is_stale = Arc::default();
                log.stale.push(Arc::clone(&is_stale));
                LogFile::open(path, is_stale).and_then(Sink::start)
            }
        };
        log.sinks.push(sink.map_err(|why| Failure::io(&format!("log to {output}"), &why))?);
    }
    let writer = LineWriterFactory { sinks: log.sinks.clone(), limit: Limit::default() };
    let registry = tracing_subscriber::registry().with(targets);
    let lines = tracing_subscriber::fmt::layer().with_writer(writer);
    match is_text {
        true => registry.with(lines.with_ansi(is_terminal).compact()).init(),
        false => registry.with(lines.event_format(JsonLines)).init(),
    }
    Ok(log)
}

/// Controls the log, and waits for its last lines when it is dropped.
pub(super) struct Log {
    /// One for each output, so that a blocked one does not hold up the others.
    sinks: Vec<Sink>,
    /// For each file, whether it must be reopened.
    stale: Vec<Arc<AtomicBool>>,
    filter: reload::Handle<Targets, Registry>,
}

impl Log {
    /// Later lines go to the files that have the configured names now.
    pub(super) fn reopen(&self) {
        self.stale.iter().for_each(|it| it.store(true, Ordering::Relaxed));
    }

    pub(super) fn set_level(&self, level: &str) -> Result<(), String> {
        self.filter.reload(targets(level)?).map_err(|why| why.to_string())
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.sinks.iter().for_each(Sink::flush);
    }
}

fn targets(level: &str) -> Result<Targets, String> {
    let unknown =
        || format!("--log-level is {level:?}; expected debug, info, warn, error, panic or fatal");
    let level = filter(level).ok_or_else(unknown)?;
    Ok(Targets::new()
        .with_default(level)
        .with_targets(LIBRARIES.map(|it| (it, level.min(LevelFilter::WARN)))))
}

/// Makes a writer for each event.
struct LineWriterFactory {
    sinks: Vec<Sink>,
    limit: Limit,
}

/// Receives the line of one event, which the library writes in one call.
struct LineWriter<'a> {
    sinks: &'a [Sink],
    /// The number of lines suppressed before this one; `None` if this one is suppressed.
    admitted: Option<u64>,
}

impl<'a> MakeWriter<'a> for LineWriterFactory {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { sinks: &self.sinks, admitted: Some(0) }
    }

    /// Debug and trace events are not rate-limited.
    fn make_writer_for(&'a self, about: &Metadata<'_>) -> LineWriter<'a> {
        let limited = *about.level() <= Level::INFO;
        let admit = || self.limit.admit(about.callsite(), Instant::now());
        LineWriter { sinks: &self.sinks, admitted: if limited { admit() } else { Some(0) } }
    }
}

impl io::Write for LineWriter<'_> {
    /// Never fails: the library would complain on stderr, which may be what is broken.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(suppressed) = self.admitted {
            let line = sink::with_count(line.into(), "suppressed", suppressed);
            self.sinks.iter().for_each(|sink| sink.push(line.clone()));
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
        let level =
            if about.name() == FATAL { FATAL } else { about.level().as_str() }.to_lowercase();
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = EventFields::default();
        event.record(&mut fields);
        let EventFields { message, rest } = fields;
        let caller = Value::from(about.target());
        let message = Value::from(message);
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
    fn unknown_log_level_is_rejected() {
        assert!(filter("info").is_some() && filter("loud").is_none());
    }
}
