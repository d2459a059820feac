//! Parses a request in a transaction: `put`, `get` or `del` with their options.

use super::quoted;
use crate::args::{DelArgs, GetArgs, PutArgs, consistency};
use crate::command::Stdin;
use crate::command::kv::{del, get, put};
use crate::failure::Failure;
use crate::help;
use clap::{Parser, Subcommand};
use client::wire::RequestOp;
use client::wire::request_op::Request;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Parser, Debug)]
#[command(
    no_binary_name = true,
    args_override_self = true,
    disable_help_flag = true,
    disable_help_subcommand = true
)]
struct RequestLine {
    #[command(subcommand)]
    command: LineCommand,
}

#[derive(Subcommand, Debug)]
enum LineCommand {
    Put(PutArgs),
    Get(GetArgs),
    Del(DelArgs),
}

/// Parses one request line. Errors use etcdctl's wording.
pub(super) fn parse(line: &str) -> Result<RequestOp, Failure> {
    let words = split(line).filter(|words| words.len() > 1);
    let invalid = || Failure::input(format!("invalid txn compare request: {line}"));
    let words = words.ok_or_else(invalid)?;
    let parsed = help::parse_line::<RequestLine>(&words);
    let invalid = |_| Failure::input(format!("invalid txn request: {line}"));
    let request = match parsed.map_err(invalid)?.command {
        // Stdin is unavailable for the value, because the transaction itself is being read from it.
        LineCommand::Put(args) => Request::RequestPut(put::request(&args, Stdin::Taken)?),
        LineCommand::Get(args) if consistency::parse(&args.consistency)?.is_reported => {
            let text = "the consistency level applies to the whole transaction\n  \
                 try: txn --consistency LEVELS";
            return Err(Failure::arguments(text));
        }
        LineCommand::Get(args) => Request::RequestRange(get::request(&args)?),
        LineCommand::Del(args) if args.each_shard => {
            return Err(Failure::arguments(
                "--each-shard cannot be used in a transaction, which runs in a single shard",
            ));
        }
        LineCommand::Del(args) => Request::RequestDeleteRange(del::request(&args)?),
    };
    Ok(RequestOp { request: Some(request) })
}

/// Splits a line at ASCII whitespace, like etcdctl. Other spaces are part of a key.
///
/// Double quotes use Go's escapes; single quotes are literal.
pub(crate) fn split(line: &str) -> Option<Vec<OsString>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let (word, tail) = if rest.starts_with('"') {
            quoted::leading(rest)?
        } else if let Some(inside) = rest.strip_prefix('\'') {
            inside.split_once('\'').map(|(word, tail)| (word.as_bytes().to_vec(), tail))?
        } else {
            let end = rest.find(|it: char| it.is_ascii_whitespace()).unwrap_or(rest.len());
            let (word, tail) = rest.split_at(end);
            (word.as_bytes().to_vec(), tail)
        };
        words.push(OsString::from_vec(word));
        rest = tail.trim_ascii_start();
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_split_into_arguments_and_unquoted() {
        let words = split(r#"  put "a b" 'c "d' e"#);
        let expected = ["put", "a b", "c \"d", "e"].map(OsString::from);
        assert_eq!(words, Some(expected.to_vec()));
        assert_eq!(split("put \"a"), None);
        assert_eq!(split("put 'a"), None);
    }

    #[test]
    fn a_space_of_another_script_does_not_turn_a_key_into_a_range() {
        for key in ["users/山田\u{3000}太郎", "a\u{a0}z", "\u{3000}a", "a\u{b}z"] {
            let Some(Request::RequestDeleteRange(del)) =
                parse(&format!("del {key}")).unwrap().request
            else {
                panic!("no del");
            };
            assert_eq!((del.key.as_ref(), del.range_end.len()), (key.as_bytes(), 0));
        }
    }

    #[test]
    fn generated_words_survive_any_spacing_and_quoting() {
        for seed in 0..1000 {
            let mut prng = base::prng::Prng::new(seed);
            let mut pick = |all: &[&'static str]| all[prng.below(all.len() as u64) as usize];
            let letters = ["a", "é", "\u{3000}", "\u{a0}", "\u{2003}", "\u{85}", "#", "$"];
            let words = [(); 3].map(|()| [(); 3].map(|()| pick(&letters)).concat());
            let written = words.each_ref().map(|word| {
                format!("{1}{0}{word}{0}", pick(&["", "\"", "'"]), pick(&[" ", "\t", " \u{c}"]))
            });
            assert_eq!(split(&written.concat()), Some(words.map(OsString::from).into()));
        }
    }

    #[test]
    fn txn_requests_accept_the_flags_of_put_and_get() {
        let request = |line| parse(line).expect("it is well formed").request;
        let Some(Request::RequestPut(put)) = request("put k \"a\\nb\" --prev-kv --lease 1f") else {
            panic!("no put");
        };
        assert_eq!((put.value.as_ref(), put.lease, put.prev_kv), (&b"a\nb"[..], 31, true));
        let Some(Request::RequestRange(get)) = request("get --prefix k --rev 7") else {
            panic!("no get");
        };
        assert_eq!((get.range_end.as_ref(), get.revision), (&b"l"[..], 7));
    }

    #[test]
    fn errors_match_those_of_etcdctl() {
        for (line, code, words) in [
            ("put", 3, "Error: invalid txn compare request: put"),
            ("txn x", 3, "Error: invalid txn request: txn x"),
            ("get --bogus a", 3, "Error: invalid txn request: get --bogus a"),
            ("get a --order up", 4, "Error: bad sort order up"),
            (
                "put a",
                128,
                "Error: put command needs 1 argument and input from stdin or 2 arguments",
            ),
        ] {
            let failure = parse(line).expect_err(line);
            assert_eq!((failure.code, failure.words().as_str()), (code, words));
        }
    }
}
