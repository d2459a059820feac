//! Sets up logging. The format is text on a terminal, and JSON with etcd's field names otherwise.
//! When the binary runs as `etcd`, it uses JSON even on a terminal.

mod file;
mod limit;
mod sink;
mod syslog;

use crate::failure::Failure;
use agent_config::Sources;
use config::LogOutput;
use diagnosis::text::escape;
use file::LogFile;
use flags::Program;
use flags::agent::{log_format, log_outputs};
use limit::Limit;
use serde_json::Value;
use sink::Sink;
use std::fmt;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Instant;
use syslog::Syslog;
use tracing::field::{Field, Visit};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{DefaultFields, FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

/// The event name for fatal errors. In JSON, these events get etcd's `fatal` level, which `tracing`
/// does not have.
pub(super) const FATAL: &str = "fatal";

/// Validates the arguments for [`start`], without side effects.
pub(super) fn check(
    level: &str,
    outputs: &[LogOutput],
    format: Option<&str>,
) -> Result<(), Failure> {
    targets(level).map_err(Failure::arguments)?;
    if let Some(other) = format.filter(|it| !["json", "console"].contains(it)) {
        return Err(Failure::arguments(format!(
            "invalid --log-format {other:?}; expected json or console"
        )));
    }
    for output in outputs {
        if let LogOutput::File { path, rotation } = output {
            LogFile::check(path, *rotation).map_err(|why| unwritable(path, &why))?;
        }
    }
    Ok(())
}

/// Starts logging at `level` to `outputs`, or to stderr if there are none.
pub(super) fn start(
    level: &str,
    outputs: &[LogOutput],
    format: Option<&str>,
) -> Result<Log, Failure> {
    check(level, outputs, format)?;
    let outputs = if outputs.is_empty() { &[LogOutput::Stderr] } else { outputs };
    let log = Log::open(level, outputs, format)?;
    log.dispatch.clone().init();
    if outputs != [LogOutput::Stderr] {
        log.record_panics();
    }
    let has_syslog = outputs.iter().any(|it| matches!(it, LogOutput::Syslog { .. }));
    if has_syslog && !Path::new(syslog::SOCKET).exists() {
        tracing::warn!(
            socket = syslog::SOCKET,
            "no syslog daemon is running; syslog output is discarded until one starts"
        );
    }
    Ok(log)
}

/// Writes an agent's or server's fatal error to the log outputs in the Consul settings, because
/// systemd units often discard stderr. Works even if logging has not started or the configuration
/// is invalid.
pub(super) fn report_failure(sources: &Sources, failure: &Failure) {
    let config = sources.salvage();
    let format = log_format(&config, Program::current() == Program::Consul);
    write_failure(log_outputs(&config), format, failure, "agent");
}

/// Writes a fatal error to all `outputs` except stderr, where it is printed anyway.
pub(super) fn write_failure(
    outputs: Vec<LogOutput>,
    format: Option<&str>,
    failure: &Failure,
    role: &str,
) {
    // Open each output separately, since one of them may be the cause of the failure.
    for output in outputs.into_iter().filter(|it| *it != LogOutput::Stderr) {
        if let Ok(log) = Log::open("error", &[output], format) {
            let _scope = tracing::dispatcher::set_default(&log.dispatch);
            tracing::error!(error = failure.text(), "the {role} failed");
        }
    }
}

fn unwritable(path: &Path, why: &io::Error) -> Failure {
    let failure = Failure::file("log to", path, why);
    let hint = "choose a directory that this user can write to";
    Failure::ended(failure.code, format!("{}\n  try: {hint}", failure.text()))
}

/// A log output. Each has its own thread, so that a blocked output does not delay the others.
#[derive(Clone)]
struct OpenOutput {
    sink: Sink,
    syslog_facility: Option<u8>,
}

impl OpenOutput {
    fn start(output: &LogOutput) -> Result<Self, Failure> {
        let mut syslog_facility = None;
        let sink = match output {
            LogOutput::Stderr => Sink::start(io::stderr()),
            LogOutput::Stdout => Sink::start(io::stdout()),
            LogOutput::File { path, rotation } => {
                Sink::start(LogFile::open(path, *rotation).map_err(|why| unwritable(path, &why))?)
            }
            LogOutput::Syslog { facility } => {
                syslog_facility = Some(*facility);
                Sink::start(Syslog::new(syslog::SOCKET))
            }
        };
        Ok(Self { sink: sink.map_err(|why| Failure::io("start the log", &why))?, syslog_facility })
    }

    fn push(&self, level: Level, line: &[u8]) {
        let header = self.syslog_facility.map(|it| syslog::header(it, level)).unwrap_or_default();
        self.sink.push([header.as_bytes(), line].concat());
    }
}

/// A handle for controlling the log. Dropping it flushes any pending lines.
pub(super) struct Log {
    outputs: Vec<OpenOutput>,
    dispatch: Dispatch,
    filter: reload::Handle<Targets, Registry>,
}

impl Log {
    fn open(level: &str, outputs: &[LogOutput], format: Option<&str>) -> Result<Self, Failure> {
        let (targets, filter) = reload::Layer::new(targets(level).map_err(Failure::arguments)?);
        let is_terminal = outputs == [LogOutput::Stderr] && io::stderr().is_terminal();
        let is_text = match format {
            // etcd's logs are parsed even in containers that have a terminal, so keep them in JSON.
            None => is_terminal && Program::current() != Program::Etcd,
            Some(format) => format == "console",
        };
        let outputs = outputs.iter().map(OpenOutput::start).collect::<Result<Vec<_>, _>>()?;
        let writer = LineWriterFactory { outputs: outputs.clone(), limit: Limit::default() };
        let registry = tracing_subscriber::registry().with(targets);
        let lines = tracing_subscriber::fmt::layer().with_writer(writer);
        let dispatch = match is_text {
            true => {
                registry.with(lines.with_ansi(is_terminal).fmt_fields(TextFields).compact()).into()
            }
            false => registry.with(lines.event_format(JsonLines)).into(),
        };
        Ok(Self { outputs, dispatch, filter })
    }

    /// Installs a panic hook that also writes panics to the log. The default hook only writes to
    /// stderr, which systemd units often discard.
    fn record_panics(&self) {
        let outputs = self.outputs.clone();
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            usual(panic);
            tracing::error!(error = panic.to_string(), "a thread panicked");
            // Flush now, because the process may be about to abort.
            for output in &outputs {
                output.sink.flush();
            }
        }));
    }

    pub(super) fn set_level(&self, level: &str) -> Result<(), String> {
        self.filter.reload(targets(level)?).map_err(|why| why.to_string())
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.outputs.iter().for_each(|it| it.sink.flush());
    }
}

fn targets(level: &str) -> Result<Targets, String> {
    let unknown = || {
        format!("invalid --log-level {level:?}; expected debug, info, warn, error, panic or fatal")
    };
    let level = filter(level).ok_or_else(unknown)?;
    Ok(Targets::new()
        .with_default(level)
        .with_targets(LIBRARIES.map(|it| (it, level.min(LevelFilter::WARN)))))
}

/// Creates a writer for each log event.
struct LineWriterFactory {
    outputs: Vec<OpenOutput>,
    limit: Limit,
}

/// Receives the formatted line for one event, which `tracing` writes in a single call.
struct LineWriter<'a> {
    outputs: &'a [OpenOutput],
    level: Level,
    /// The number of lines suppressed before this one, or `None` if this line is suppressed.
    admitted: Option<u64>,
}

impl<'a> MakeWriter<'a> for LineWriterFactory {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { outputs: &self.outputs, level: Level::INFO, admitted: Some(0) }
    }

    /// Applies the rate limit. Debug and trace events and notices about settings are exempt.
    fn make_writer_for(&'a self, about: &Metadata<'_>) -> LineWriter<'a> {
        let limited = *about.level() <= Level::INFO && about.name() != treatment::EVENT;
        let admit = || self.limit.admit(about.callsite(), Instant::now());
        LineWriter {
            outputs: &self.outputs,
            level: *about.level(),
            admitted: if limited { admit() } else { Some(0) },
        }
    }
}

impl io::Write for LineWriter<'_> {
    /// Never fails, because `tracing` would report the error on stderr, which may be the broken
    /// output.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(suppressed) = self.admitted {
            let line = sink::with_count(line.into(), "suppressed", suppressed);
            self.outputs.iter().for_each(|it| it.push(self.level, &line));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Libraries whose logs are limited to warnings and errors, because they emit debug events for
/// every frame.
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

/// Formats the message and fields of a text line, with control characters escaped.
struct TextFields;

impl<'a> FormatFields<'a> for TextFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape(&text))
    }
}

/// Formats each event as a single-line JSON object with `level`, `ts`, `caller` and `msg`, followed
/// by the event's fields.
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
        let message = escape(&Value::from(message).to_string());
        write!(writer, r#"{{"level":"{level}","ts":"{time}","caller":{caller},"msg":{message}"#)?;
        for (name, value) in rest {
            write!(writer, ",{}:{}", Value::from(name), escape(&value.to_string()))?;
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
    use super::{Log, LogOutput, filter};

    #[test]
    fn a_panic_reaches_the_log_file() {
        let path = std::env::temp_dir().join(format!("trimaran-panic-{}", std::process::id()));
        let output = LogOutput::File { path: path.clone(), rotation: None };
        let log = Log::open("error", &[output], None).unwrap();
        let _scope = tracing::dispatcher::set_default(&log.dispatch);
        log.record_panics();
        assert!(std::panic::catch_unwind(|| panic!("a broken invariant")).is_err());
        drop(log);
        assert!(std::fs::read_to_string(&path).unwrap().contains("a broken invariant"));
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn a_name_cannot_forge_a_log_line() {
        for format in ["console", "json"] {
            let file = format!("trimaran-escape-{format}-{}", std::process::id());
            let path = std::env::temp_dir().join(file);
            let output = LogOutput::File { path: path.clone(), rotation: None };
            let log = Log::open("error", &[output], Some(format)).unwrap();
            let _scope = tracing::dispatcher::set_default(&log.dispatch);
            let name = "a\u{1b}\n\u{202e}";
            tracing::error!(member = %name, "rejected");
            drop(log);
            let line = std::fs::read_to_string(&path).unwrap();
            assert!(line.contains(r"a\u001b\n\u202e"), "{line:?}");
            std::fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn unknown_log_level_is_rejected() {
        assert!(filter("info").is_some() && filter("loud").is_none());
    }
}
