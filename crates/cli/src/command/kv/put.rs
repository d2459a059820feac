//! Implements `put`, which writes a key.

use crate::args::PutArgs;
use crate::command::context::ClientContext;
use crate::command::{Stdin, number};
use crate::failure::Failure;
use crate::output::write;
use client::wire::PutRequest;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;

const NO_VALUE: &str = "put command needs 1 argument and input from stdin or 2 arguments";

pub(crate) async fn run(
    args: &PutArgs,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    let request = request(args, stdin)?;
    let printer = context.printer()?;
    context.limits.check_request(&request)?;
    let response = context.client.send(request).await?;
    context.limits.check_response(&response)?;
    write(printer.put(&response))
}

/// Builds the request.
pub(crate) fn request(args: &PutArgs, stdin: Stdin) -> Result<PutRequest, Failure> {
    let lease = match args.lease.as_deref() {
        Some(id) => number::hex(id).map_err(|why| {
            Failure::arguments(format!("bad lease ID ({why}), expecting ID in Hex"))
        })?,
        None => 0,
    };
    let (key, value) = match (&args.words[..], stdin) {
        ([key], _) if args.ignore_value => (key, Vec::new()),
        _ if args.ignore_value => {
            let why = "put command needs only 1 argument when 'ignore-value' is set";
            return Err(Failure::arguments(why));
        }
        ([key, value], _) => (key, value.as_bytes().to_vec()),
        ([key], Stdin::Readable) => (key, from_stdin()?),
        _ => return Err(Failure::arguments(NO_VALUE)),
    };
    Ok(PutRequest {
        key: key.as_bytes().to_vec().into(),
        value: value.into(),
        lease,
        prev_kv: args.prev_kv,
        ignore_value: args.ignore_value,
        ignore_lease: args.ignore_lease,
    })
}

/// Reads all of stdin. As in etcdctl, empty input counts as a missing value.
fn from_stdin() -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    std::io::stdin()
        .read_to_end(&mut value)
        .map_err(|error| Failure::io("read the value from stdin", &error))?;
    if value.is_empty() {
        return Err(Failure::arguments(NO_VALUE));
    }
    Ok(value)
}
