//! Implements `trimaran sim ring`, which plans shard placement offline.

pub(crate) mod args;
mod change;
mod json;
mod node;
mod picture;
mod text;

use crate::failure::Failure;
use crate::output::{note, write};
use args::RingArgs;
use change::RingChange;

pub(crate) fn run(args: &RingArgs) -> Result<(), Failure> {
    let change = RingChange::of(args)?;
    if let Some(path) = &args.svg {
        let text = picture::svg(&change);
        std::fs::write(path, &text).map_err(|error| Failure::file("write", path, &error))?;
        note!("wrote {} ({} KiB)", path.display(), text.len().div_ceil(1024));
    }
    let text = if args.json {
        json::json(&change) + "\n"
    } else {
        text::text(&change, args.key.as_deref())
    };
    write(text)
}
