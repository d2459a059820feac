//! A minimal pure-Rust replacement for `protoc`, with only the features that build scripts need.
//!
//! The etcd-client build script requires `protoc`. Pointing the `PROTOC` environment variable at
//! this binary avoids having to install it.

use protox::Compiler;
use std::path::PathBuf;
use std::process::ExitCode;

/// The command-line arguments that `prost-build` passes.
#[derive(Default)]
struct Args {
    includes: Vec<PathBuf>,
    files: Vec<PathBuf>,
    out: Option<PathBuf>,
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)).and_then(compile) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut args: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut words = Args::default();
    while let Some(word) = args.next() {
        let mut value = || args.next().map(PathBuf::from).ok_or(format!("{word} requires a value"));
        match word.as_str() {
            "-I" => words.includes.push(value()?),
            "-o" => words.out = Some(value()?),
            // Both options are always enabled. Omitting them would only make the descriptor set
            // smaller.
            "--include_imports" | "--include_source_info" => (),
            flag if flag.starts_with('-') => return Err(format!("unknown flag {flag}")),
            file => words.files.push(PathBuf::from(file)),
        }
    }
    Ok(words)
}

fn compile(words: Args) -> Result<(), String> {
    let out = words.out.ok_or("missing output path (-o)")?;
    let mut compiler = Compiler::new(&words.includes).map_err(|why| why.to_string())?;
    compiler.include_imports(true).include_source_info(true);
    compiler.open_files(&words.files).map_err(|why| why.to_string())?;
    let set = compiler.encode_file_descriptor_set();
    std::fs::write(&out, set).map_err(|why| format!("{}: {why}", out.display()))
}
