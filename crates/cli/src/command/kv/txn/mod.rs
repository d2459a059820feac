//! Implements `txn`, which reads comparisons, success requests and failure requests from stdin and
//! runs the transaction.

mod compare;
mod line;
mod quoted;

pub(crate) use line::split;

use crate::args::{TxnArgs, consistency};
use crate::command::Stdin;
use crate::command::context::ClientContext;
use crate::command::kv::get::note_served;
use crate::failure::Failure;
use crate::output::write;
use client::AtLevel;
use client::wire::TxnRequest;
use std::io::{self, BufRead, Write};

pub(crate) async fn run(
    args: &TxnArgs,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    if !args.words.is_empty() {
        return Err(Failure::arguments("txn command does not accept argument"));
    }
    if matches!(stdin, Stdin::Taken) {
        return Err(Failure::arguments("txn reads from stdin, so it cannot run at this prompt"));
    }
    let printer = context.printer()?;
    let levels = consistency::parse(&args.consistency)?;
    let request = read(&mut io::stdin().lock(), &mut io::stdout(), args.interactive)?;
    context.limits.check_request(&request)?;
    let (response, served) =
        context.client.send(AtLevel { request, consistency: levels.consistency }).await?;
    context.limits.check_response(&response)?;
    let served = served.as_ref().filter(|_| levels.is_reported);
    note_served(printer, served);
    write(printer.txn(&response, served))
}

/// Reads the three sections of a transaction, each terminated by an empty line.
fn read(
    from: &mut impl BufRead,
    prompts: &mut dyn Write,
    interactive: bool,
) -> Result<TxnRequest, Failure> {
    let mut prompt = |title: &str| match interactive {
        true => writeln!(prompts, "{title}:").map_err(|error| Failure::output(&error)),
        false => Ok(()),
    };
    let mut request = TxnRequest::default();
    prompt("compares")?;
    while let Some(line) = next_line(from)? {
        request.compare.push(compare::parse(&line).map_err(Failure::input)?);
    }
    prompt("success requests (get, put, del)")?;
    while let Some(line) = next_line(from)? {
        request.success.push(line::parse(&line)?);
    }
    prompt("failure requests (get, put, del)")?;
    while let Some(line) = next_line(from)? {
        request.failure.push(line::parse(&line)?);
    }
    Ok(request)
}

/// Returns the next line of a section, or `None` at the empty line that ends it. Fails if the input
/// ends first.
fn next_line(from: &mut impl BufRead) -> Result<Option<String>, Failure> {
    let mut bytes = Vec::new();
    from.read_until(b'\n', &mut bytes).map_err(|error| Failure::io("read stdin", &error))?;
    let line = base::codec::text::decode(&bytes).map_err(|_| {
        Failure::input(r#"a line is not valid UTF-8; write other bytes like "\xff""#)
    })?;
    let text = line.strip_suffix('\n').ok_or_else(|| Failure::input("EOF"))?.trim();
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(text: &str, interactive: bool) -> (Result<TxnRequest, Failure>, String) {
        let mut out = Vec::new();
        let request = read(&mut text.as_bytes(), &mut out, interactive);
        (request, String::from_utf8(out).unwrap_or_default())
    }

    #[test]
    fn txn_input_is_parsed_into_compares_success_and_failure() {
        let (request, out) =
            output("mod(\"k\") > \"0\"\n\nput k v\nget k\n\ndel k --prefix\n\n", true);
        let request = request.expect("it is well formed");
        let counts = (request.compare.len(), request.success.len(), request.failure.len());
        assert_eq!(counts, (1, 2, 1));
        assert_eq!(
            out,
            "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n"
        );
    }

    #[test]
    fn an_invalid_line_is_reported_before_the_end_of_the_input() {
        let error = |text| output(text, false).0.expect_err("the line is invalid").words();
        assert_eq!(error("\nfrob k\n"), error("\nfrob k\n\n\n"));
    }

    #[test]
    fn truncated_input_is_rejected() {
        for text in ["", "\n", "\nput a b\n", "\n\n", "\n\nput a b"] {
            let failure = output(text, false).0.expect_err("a part is missing");
            assert_eq!((failure.code, failure.words().as_str()), (3, "Error: EOF"), "{text:?}");
        }
        assert!(output("\n\n\n", false).0.is_ok(), "an empty transaction is valid");
    }
}
