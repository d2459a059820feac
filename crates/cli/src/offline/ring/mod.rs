//! `trimaran ring`: plans shard placement offline.

mod args;
mod change;
mod json;
mod node;
mod picture;
mod text;

use crate::failure::Failure;
use crate::output::note;
use args::RingArgs;
use change::RingChange;
use clap::Parser;
use std::ffi::OsString;
use std::io::Write;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let words = std::iter::once(OsString::from("ring")).chain(words.iter().cloned());
    let args = RingArgs::try_parse_from(words)?;
    let change = RingChange::of(&args)?;
    if let Some(path) = &args.svg {
        let text = picture::svg(&change);
        std::fs::write(path, &text)
            .map_err(|error| Failure::io(&format!("write {}", path.display()), &error))?;
        note!("{} is drawn: {} KiB", path.display(), text.len().div_ceil(1024));
    }
    let text = if args.json {
        json::json(&change) + "\n"
    } else {
        text::text(&change, args.key.as_deref())
    };
    let mut out = std::io::stdout();
    out.write_all(text.as_bytes()).map_err(|error| Failure::io("print", &error))
}
