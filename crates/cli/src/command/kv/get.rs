//! Implements `get`, which reads a key or a range of keys.

use crate::args::key_range::KeyRange;
use crate::args::{GetArgs, consistency};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{Lines, Printer, served};
use client::wire::RangeRequest;
use client::wire::range_request::{SortOrder, SortTarget};
use client::{AtLevel, Served};

pub(crate) async fn run(args: &GetArgs, context: &ClientContext) -> Result<(), Failure> {
    let request = request(args)?;
    let levels = consistency::parse(&args.consistency)?;
    let printer = context.printer()?;
    if args.keys_only && args.count_only {
        return Err(Failure::arguments(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    if args.print_value_only && printer.format != Lines::Simple {
        return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
    }
    context.limits.check_request(&request)?;
    let (response, served) =
        context.client.send(AtLevel { request, consistency: levels.consistency }).await?;
    context.limits.check_response(&response)?;
    let served = levels.is_reported.then_some(&served);
    note_served(printer, served);
    if args.count_only && printer.format == Lines::Simple {
        return write(format!("{}\n", response.count));
    }
    write(printer.range(&response, served, args.print_value_only))
}

/// Implements `ctl get`. Like etcdctl, it only prints a count in the `fields` format.
pub(crate) async fn run_ctl(args: &GetArgs, context: &ClientContext) -> Result<(), Failure> {
    // etcdctl reports invalid arguments first.
    request(args)?;
    if args.count_only && !args.keys_only && context.printer()?.format != Lines::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    run(args, context).await
}

/// Builds the request.
pub(crate) fn request(args: &GetArgs) -> Result<RangeRequest, Failure> {
    let range = KeyRange::of(&args.words, args.reach, "get")?;
    let (sort_order, sort_target) = sorting(&args.order, &args.sort_by)?;
    check_bounds("create", args.min_create_rev, args.max_create_rev)?;
    check_bounds("mod", args.min_mod_rev, args.max_mod_rev)?;
    Ok(RangeRequest {
        key: range.key.into(),
        range_end: range.end.into(),
        limit: args.limit,
        revision: args.rev.max(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable: args.consistency == "s",
        keys_only: args.keys_only,
        count_only: args.count_only,
        min_create_revision: args.min_create_rev.max(0),
        max_create_revision: args.max_create_rev.max(0),
        min_mod_revision: args.min_mod_rev.max(0),
        max_mod_revision: args.max_mod_rev.max(0),
    })
}

/// Rejects a minimum revision that is greater than the maximum.
fn check_bounds(kind: &str, min: i64, max: i64) -> Result<(), Failure> {
    if max > 0 && min > max {
        return Err(Failure::feature(format!(
            "--min-{kind}-rev {min} is greater than --max-{kind}-rev {max}"
        )));
    }
    Ok(())
}

/// Prints to stderr how a read was served, if the output format has no field for it.
pub(super) fn note_served(printer: Printer, served: Option<&Served>) {
    if let (Lines::Simple, Some(served)) = (printer.format, served) {
        note!("{}", served::note(served));
    }
}

/// Parses the sort flags. The default order is ascending. Keys are already stored in ascending
/// order, so that case requests no sorting, which lets the server stop at the limit.
fn sorting(order: &str, target: &str) -> Result<(SortOrder, SortTarget), Failure> {
    let sorted = !order.is_empty() || !target.is_empty();
    let order = match order.to_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" if sorted => SortOrder::Ascend,
        "" => SortOrder::None,
        _ => return Err(Failure::feature(format!("bad sort order {order}"))),
    };
    let target = match target.to_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(Failure::feature(format!("bad sort target {target}"))),
    };
    match (order, target) {
        (SortOrder::Ascend, SortTarget::Key) => Ok((SortOrder::None, SortTarget::Key)),
        other => Ok(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sort_flags_are_parsed_and_ascending_by_key_requests_no_sort() {
        let sorted = |order, target| sorting(order, target).ok();
        assert_eq!(sorted("", ""), Some((SortOrder::None, SortTarget::Key)));
        assert_eq!(sorted("ascend", "key"), Some((SortOrder::None, SortTarget::Key)));
        assert_eq!(sorted("", "MODIFY"), Some((SortOrder::Ascend, SortTarget::Mod)));
        assert_eq!(sorted("DESCEND", ""), Some((SortOrder::Descend, SortTarget::Key)));
        assert_eq!(sorted("up", ""), None);
        assert_eq!(sorted("", "size"), None);
    }
}
