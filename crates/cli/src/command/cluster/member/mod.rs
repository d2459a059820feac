//! Implements `member`, which lists and changes the cluster membership.

mod keep;
mod mode;

use super::removal::{explain_rejection, remove, repeat_until_done};
use super::status;
use crate::args::{
    CtlMemberCommand, MemberAddArgs, MemberArgs, MemberChangeCommand, MemberCommand,
    MemberUpdateArgs, consistency,
};
use crate::command::context::ClientContext;
use crate::command::number;
use crate::failure::Failure;
use crate::output::write;
use crate::print;
use client::Consistency;
use client::wire::{
    Member, MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberUpdateRequest,
};
use diagnosis::text::escape;

pub(crate) async fn run(command: &MemberCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        MemberCommand::List => list(context).await,
        MemberCommand::Change(command) => change(command, context).await,
        MemberCommand::Remove(args) if args.keep.is_empty() => {
            remove_one(&args.member, context).await
        }
        MemberCommand::Remove(args) => keep::remove_others(&args.keep, context).await,
        MemberCommand::Maintenance { member, drain: false, force } => {
            mode::begin_maintenance(member, *force, context).await
        }
        MemberCommand::Maintenance { member, drain: true, force } => {
            mode::drain(member, *force, context).await
        }
        MemberCommand::Activate { member } => mode::activate(member, context).await,
    }
}

pub(crate) async fn run_ctl(
    command: &CtlMemberCommand,
    context: &ClientContext,
) -> Result<(), Failure> {
    match command {
        CtlMemberCommand::List(args) => {
            let linearizable =
                consistency::parse(&args.consistency)?.consistency != Consistency::EVENTUAL;
            let response = context.client.send(MemberListRequest { linearizable }).await?;
            write(print::members(context.format, context.hex, &response))
        }
        CtlMemberCommand::Change(command) => change(command, context).await,
        CtlMemberCommand::Remove(args) => remove_one(args, context).await,
    }
}

/// Lists the members with the same details as `status`. Unlike `status`, it requires a quorum,
/// because scripts act on this list.
async fn list(context: &ClientContext) -> Result<(), Failure> {
    let listed = match context.client.send(MemberListRequest { linearizable: true }).await {
        Ok(listed) => listed,
        Err(why @ client::Error::Unreachable { .. }) => return Err(why.into()),
        Err(why) if why.is_denied() => return Err(why.into()),
        Err(why) => {
            return Err(Failure::error(format!(
                "{why}\n  try: trimaran status, which works without a quorum"
            )));
        }
    };
    let health = status::health_of(listed.members.clone(), context).await;
    write(print::member_list(context.format, context.hex, &listed, &health))
}

async fn change(command: &MemberChangeCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        MemberChangeCommand::Add(args) => add(args, context).await,
        MemberChangeCommand::Update(args) => update(args, context).await,
        MemberChangeCommand::Promote(args) => {
            let id = member(&args.words, context).await?;
            let promote = async || {
                let response = context.client.send(MemberPromoteRequest { id }).await?;
                Ok(MemberListResponse { header: response.header, members: response.members })
            };
            let is_done = |all: &[Member]| all.iter().any(|it| it.id == id && !it.is_learner);
            let after = repeat_until_done(context, promote, is_done).await?;
            write(print::changed(context.printer()?, id, "promoted in", &after))
        }
    }
}

async fn remove_one(args: &MemberArgs, context: &ClientContext) -> Result<(), Failure> {
    let id = member(&args.words, context).await?;
    let after = remove(id, &args.words.join(" "), context).await?;
    write(print::changed(context.printer()?, id, "removed from", &after))
}

async fn add(args: &MemberAddArgs, context: &ClientContext) -> Result<(), Failure> {
    let name = match args.words.as_slice() {
        [] => return Err(Failure::arguments("member name not provided")),
        [name] => name,
        words => {
            let urls = words.iter().filter(|word| word.to_lowercase().starts_with("http"));
            let hints: String =
                urls.map(|url| format!(", did you mean --peer-urls={url}")).collect();
            return Err(Failure::arguments(format!("too many arguments{hints}")));
        }
    };
    if args.peer_urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    let request = MemberAddRequest {
        peer_urls: args.peer_urls.clone(),
        is_learner: args.learner,
        is_running: args.waiting,
    };
    let response = match context.client.send(request).await {
        Ok(response) => response,
        Err(why) => return Err(explain_rejection(why, context).await),
    };
    write(print::added(context.printer()?, name, &response))
}

/// A hexadecimal argument with at least this many digits is treated as an ID, not a name. IDs can
/// have fewer than 16 digits because lists omit leading zeros, while container host names have 12.
const ID_DIGITS_MIN: usize = 13;

async fn update(args: &MemberUpdateArgs, context: &ClientContext) -> Result<(), Failure> {
    // Avoid the name lookup if possible, because it requires a quorum. A member that is waiting at
    // a new address accepts the update without one.
    let id = match &args.words[..] {
        [word] => unambiguous_id(word),
        _ => None,
    };
    let id = if let Some(id) = id { id } else { member(&args.words, context).await? };
    if args.peer_urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    let request = MemberUpdateRequest { id, peer_urls: args.peer_urls.clone() };
    let response = context.client.send(request).await?;
    let after = MemberListResponse { header: response.header, members: response.members };
    write(print::changed(context.printer()?, id, "updated in", &after))
}

fn unambiguous_id(word: &str) -> Option<u64> {
    number::member(word).ok().filter(|_| word.len() >= ID_DIGITS_MIN)
}

/// Returns true if `word` is the member's name or ID. IDs are compared numerically, so leading
/// zeros do not matter.
pub(crate) fn is_called(member: &Member, word: &str) -> bool {
    number::member(word) == Ok(member.id) || !word.is_empty() && member.name == word
}

/// Resolves a member argument, which is either a hexadecimal ID (as in etcdctl) or a name.
async fn member(words: &[String], context: &ClientContext) -> Result<u64, Failure> {
    let [word] = words else { return Err(Failure::arguments("member ID is not provided")) };
    find(word, &context.members().await?)
}

pub(crate) fn find(word: &str, known: &[Member]) -> Result<u64, Failure> {
    let id = number::member(word).ok();
    if let Some(id) = id.filter(|id| known.iter().any(|member| member.id == *id)) {
        return Ok(id);
    }
    let named = Vec::from_iter(known.iter().filter(|it| is_called(it, word)));
    if named.len() > 1 {
        let describe = |it: &&Member| format!("{:x} at {}", it.id, it.peer_urls.join(","));
        let all = Vec::from_iter(named.iter().map(describe)).join(", ");
        return Err(Failure::arguments(format!(
            "multiple members are named {word:?}: {all}\n  \
             try: use the member ID instead of the name"
        )));
    }
    // Pass an unknown ID through, and let the server reject it.
    named.first().map(|member| member.id).or(id).ok_or_else(|| {
        let names = known.iter().map(|it| it.name.as_str()).filter(|name| !name.is_empty());
        let names = escape(&names.collect::<Vec<_>>().join(", "));
        Failure::arguments(format!("member {word:?} does not exist; the members are {names}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: one ID in sixteen starts with a zero, and `member update` used to require a
    /// quorum for those.
    #[test]
    fn id_without_leading_zero_is_recognized_without_the_member_list() {
        assert_eq!(unambiguous_id("d7b3143461df8c4"), Some(0x0d7b_3143_461d_f8c4));
        assert_eq!(unambiguous_id("3143461df8c4"), None);
    }

    /// Regression test: `recover shards --remove` used to compare IDs as strings.
    #[test]
    fn id_matches_with_and_without_leading_zeros() {
        let member = Member { id: 0x0d7b_3143_461d_f8c4, ..Member::default() };
        for word in ["d7b3143461df8c4", "0d7b3143461df8c4", "0D7B3143461DF8C4"] {
            assert!(is_called(&member, word), "{word}");
        }
        assert!(!is_called(&member, ""));
    }

    #[test]
    fn ambiguous_member_name_is_rejected() {
        let member = |id| Member { id, name: "n2".into(), ..Member::default() };
        let known = [member(0xa), member(0xb)];
        let output = find("n2", &known).expect_err("it is ambiguous").words();
        assert!(output.contains("multiple members are named"), "{output}");
        assert_eq!(find("b", &known).ok(), Some(0xb));
    }

    #[test]
    fn a_member_is_found_by_its_id_or_its_name() {
        let member = |id, name: &str| Member { id, name: name.into(), ..Member::default() };
        let known = [member(0xabc, "n1"), member(7, "abc"), member(9, "")];
        for (word, id) in [("abc", 0xabc), ("n1", 0xabc), ("7", 7), ("dead", 0xdead)] {
            assert_eq!(find(word, &known).ok(), Some(id), "{word}");
        }
        for word in ["nope", ""] {
            let output = find(word, &known).expect_err("no member has that name").words();
            assert!(
                output.contains(&format!("{word:?} does not exist; the members are n1, abc")),
                "{output}"
            );
        }
    }
}
