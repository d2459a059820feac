//! `member`: lists and changes the cluster's membership.

use super::removal::{Removed, remove};
use crate::args::{MemberAddArgs, MemberUpdateArgs, MemberVerb};
use crate::command::context::ClientContext;
use crate::command::{number, write};
use crate::failure::Failure;
use crate::print::{self, MemberChange};
use client::wire::{Member, MemberAddRequest, MemberUpdateRequest};
use std::io::Write;

pub(crate) async fn run(
    verb: &MemberVerb,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    match verb {
        MemberVerb::List(_) => {
            let answer = caller.client.members().await?;
            write(out, &print::members(caller.format, &answer))
        }
        MemberVerb::Add(args) => add(args, caller, out).await,
        MemberVerb::Remove(args) => {
            let id = member(&args.words, caller).await?;
            let name = args.words.join(" ");
            let Removed { header, members } = remove((id, &name), caller, out).await?;
            let change = MemberChange { verb: "removed from", id };
            write(out, &print::changed(caller.format, change, header, members))
        }
        MemberVerb::Update(args) => update(args, caller, out).await,
        MemberVerb::Promote(args) => {
            let id = member(&args.words, caller).await?;
            let answer = caller.client.promote_member(id).await?;
            let change = MemberChange { verb: "promoted in", id };
            write(out, &print::changed(caller.format, change, answer.header, answer.members))
        }
    }
}

async fn add(
    args: &MemberAddArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [name] = args.words.as_slice() else {
        return Err(Failure::arguments("member name not provided"));
    };
    if args.peer_urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    let request = MemberAddRequest { peer_urls: args.peer_urls.clone(), is_learner: args.learner };
    let answer = caller.client.add_member(request).await?;
    write(out, &print::added(caller.format, name, &answer))
}

async fn update(
    args: &MemberUpdateArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    if args.peer_urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    let id = member(&args.words, caller).await?;
    let request = MemberUpdateRequest { id, peer_urls: args.peer_urls.clone() };
    let answer = caller.client.update_member(request).await?;
    let change = MemberChange { verb: "updated in", id };
    write(out, &print::changed(caller.format, change, answer.header, answer.members))
}

/// The member that is meant: by its id, as etcdctl takes it, or by its name.
pub(crate) async fn member(words: &[String], caller: &ClientContext) -> Result<u64, Failure> {
    let [word] = words else { return Err(Failure::arguments("member ID is not provided")) };
    find(word, &caller.client.members().await?.members)
}

pub(crate) fn find(word: &str, known: &[Member]) -> Result<u64, Failure> {
    let id = number::member(word).ok();
    if let Some(id) = id.filter(|id| known.iter().any(|member| member.id == *id)) {
        return Ok(id);
    }
    let named = known.iter().find(|member| !word.is_empty() && member.name == word);
    // An id that no member has is for the server to refuse.
    named.map(|member| member.id).or(id).ok_or_else(|| {
        let names = known.iter().map(|it| it.name.as_str()).filter(|name| !name.is_empty());
        let names = names.collect::<Vec<_>>().join(", ");
        Failure::arguments(format!("there is no member {word:?}; there are {names}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_its_id_or_its_name() {
        let member = |id, name: &str| Member { id, name: name.into(), ..Member::default() };
        let known = [member(0xabc, "n1"), member(7, "abc"), member(9, "")];
        for (word, id) in [("abc", 0xabc), ("n1", 0xabc), ("7", 7), ("dead", 0xdead)] {
            assert_eq!(find(word, &known).ok(), Some(id), "{word}");
        }
        for word in ["nope", ""] {
            let output = find(word, &known).expect_err("nobody is called that").words();
            assert!(output.contains(&format!("no member {word:?}; there are n1, abc")), "{output}");
        }
    }
}
