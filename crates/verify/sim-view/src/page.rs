//! Assembles the playground into a single HTML file, which loads nothing from other sites.

use crate::recording::{micros, recording};
use crate::words;
use base::Time;
use serde_json::{Value, json};
use sim::run::report::{Report, VERSION};

/// The page's modules, each after those that it imports. They share one scope once assembled.
const SCRIPTS: &[&str] = &[
    include_str!("../../../io-host/dashboard/web/lib/dom.js"),
    include_str!("../web/recording.js"),
    include_str!("../web/engine.js"),
    include_str!("../web/link.js"),
    include_str!("../web/player.js"),
    include_str!("../web/session.js"),
    include_str!("../web/challenges.js"),
    include_str!("../web/views/widgets.js"),
    include_str!("../web/views/cluster.js"),
    include_str!("../web/views/logs.js"),
    include_str!("../web/views/stage.js"),
    include_str!("../web/views/controls.js"),
    include_str!("../web/views/labs.js"),
    include_str!("../web/views/lesson.js"),
    include_str!("../web/main.js"),
];

const STYLES: &[&str] = &[
    include_str!("../../../io-host/dashboard/web/style/base.css"),
    include_str!("../web/playground.css"),
];

/// Where an interactive page runs its simulations.
#[derive(Clone, Copy, Debug)]
pub enum Engine {
    /// In the process that serves the page, by posting to `api`.
    Server,
    /// In the browser, using the module `playground.wasm` next to the page.
    WebAssembly,
}

/// Returns the interactive playground with the given lessons.
#[must_use]
pub fn interactive(engine: Engine, lessons: &[Value]) -> String {
    let engine = match engine {
        Engine::Server => "server",
        Engine::WebAssembly => "wasm",
    };
    assemble(&json!({ "version": VERSION, "engine": engine, "lessons": lessons }))
}

/// Returns a page that plays back the runs of `command` side by side, starting at `start`. They must
/// have been captured with [`sim::world::Capture::PLAYGROUND`].
#[must_use]
pub fn recorded(command: &str, reports: &[Report], start: Time) -> String {
    let recorded = json!({
        "command": command,
        "violations": Vec::from_iter(reports.iter().flat_map(|report| {
            let protocol = words::title(report.params.protocol);
            report.violations.iter().map(move |it| format!("{protocol}, {}: {}", it.checker, it.what))
        })),
        "parameters": reports.first().map(|it| it.params.to_string()),
        "start": micros(start),
        "runs": Vec::from_iter(reports.iter().map(recording)),
    });
    assemble(&json!({ "version": VERSION, "lessons": [], "recorded": recorded }))
}

fn assemble(data: &Value) -> String {
    // A page that is opened from a file cannot import modules, so they are concatenated instead.
    let lines = SCRIPTS.iter().flat_map(|script| script.lines());
    let lines = lines.filter(|line| !line.starts_with("import "));
    let script = Vec::from_iter(lines.map(|line| line.strip_prefix("export ").unwrap_or(line)));
    include_str!("../web/index.html")
        .replace("{{LOGO}}", include_str!("../../../io-host/dashboard/web/logo.svg"))
        .replace("{{STYLE}}", &STYLES.concat())
        .replace("{{SCRIPT}}", &script.join("\n"))
        // Without this escape, a string in the data could end the script element.
        .replace("{{DATA}}", &data.to_string().replace('<', "\\u003c"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_self_contained_and_escapes_its_data() {
        let page = interactive(Engine::Server, &[json!("</script>")]);
        assert!(page.contains("\"\\u003c/script>\""));
        for unwanted in ["https://", " src=", "@import", "\nimport ", "\nexport "] {
            let found = page.find(unwanted).and_then(|at| page.get(at..at + 60));
            assert_eq!(found, None);
        }
        // Type annotations in the scripts use double braces too, but never before a capital letter.
        assert!(!page.split("{{").any(|rest| rest.starts_with(char::is_uppercase)));
    }
}
