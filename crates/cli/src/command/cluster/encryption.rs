//! Implements `encryption`, which generates master keys, shows each member's encryption status, and
//! rotates keys.

use super::fan_out::{Reached, query_members, reach};
use crate::args::EncryptionCommand;
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::os::key_file;
use crate::output::{note, write};
use crate::print;
use client::Client;
use client::own::{EncryptionState, RotateKeysRequest};
use client::wire::Member;
use diagnosis::encryption::left;
use encryption::{KeyId, KeySource};
use std::path::Path;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum interval between progress messages.
const NOTE_INTERVAL: Duration = Duration::from_secs(2);
/// Stop waiting for a rotation if the member is unresponsive for this long.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// Stop waiting for a rotation if the member makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Timeout for the rotation request. A member can take up to 20 seconds to load its keys.
const ROTATE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of previous keys in a key file. The file size limit allows about twice as many.
const FORMER_KEYS_MAX: usize = 30;

pub(crate) async fn run(
    command: &EncryptionCommand,
    context: &ClientContext,
) -> Result<(), Failure> {
    match command {
        EncryptionCommand::Keygen { file, prepend } => keygen(file, *prepend),
        EncryptionCommand::Status => status(context, &members(context).await?).await,
        EncryptionCommand::Rotate { master_only, no_wait } => {
            let members = members(context).await?;
            let request = RotateKeysRequest { renews_data_key: !master_only };
            let mut failures = Vec::new();
            for member in &members {
                match begin_rotation(context, member, request).await {
                    Err(why) => failures.push(format!("{}: {why}", member.name)),
                    Ok(_) if *master_only || *no_wait => {}
                    Ok(client) => {
                        if let Err(why) = await_rotation(&client, &member.name).await {
                            failures.push(format!(
                                "{}: {why}. It will resume the rotation when it can; the \
                                 remaining members were skipped",
                                member.name
                            ));
                            break;
                        }
                    }
                }
            }
            let shown = status(context, &members).await;
            match failures.is_empty() {
                true => shown,
                false => Err(Failure::error(format!(
                    "key rotation did not complete on all members, so do not discard the \
                     previous master key\n  \
                     {}",
                    failures.join("\n  ")
                ))),
            }
        }
    }
}

fn keygen(file: &Path, prepends: bool) -> Result<(), Failure> {
    let source = KeySource::File(file.into());
    let load = || source.load().map_err(|why| Failure::error(why.to_string()));
    let mut text = encryption::generate();
    if prepends {
        let old = load()?;
        if old.former.len() >= FORMER_KEYS_MAX {
            return Err(Failure::error(format!(
                "{} contains too many keys\n  \
                 try: remove the keys that are not listed by `trimaran encryption status`",
                file.display()
            )));
        }
        [old.current].iter().chain(&old.former).for_each(|key| text += &encryption::to_line(key));
        key_file::update(file, &text)?;
    } else if file.exists() {
        return Err(Failure::error(format!(
            "{} already exists and was not changed\n  \
             try: use --prepend to add a new key for rotation",
            file.display()
        )));
    } else {
        key_file::create(file, &text)?;
    }
    write(format!("Wrote key {} to {}\n", load()?.current.id(), file.display()))?;
    note!("Back up this key in a safe place. The data cannot be decrypted without it.");
    Ok(())
}

/// Returns the members that have started, since the others have no files yet. The read is
/// linearizable, because a stale list could omit a member and wrongly report the cluster as
/// encrypted.
async fn members(context: &ClientContext) -> Result<Vec<Member>, Failure> {
    let mut members = context.members().await?;
    members.retain(|it| !it.name.is_empty());
    members.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(members)
}

async fn state_at(client: &Client) -> Option<EncryptionState> {
    client.send(KNOWN_KEYSPACES).await.ok()?.encryption
}

async fn status(context: &ClientContext, members: &[Member]) -> Result<(), Failure> {
    let query = async |it: Reached| state_at(&it.client).await;
    let states = query_members(context, members, query).await;
    let all: Vec<_> = members.iter().map(|it| it.name.clone()).zip(states).collect();
    write(print::status::encryption(context.format, &all))?;
    match all.iter().find(|(_, state)| state.is_none()) {
        Some((name, _)) => Err(Failure::error(format!("{name} is not responding"))),
        None => Ok(()),
    }
}

/// Starts a key rotation on `member`, and returns a client connected to it.
async fn begin_rotation(
    context: &ClientContext,
    member: &Member,
    request: RotateKeysRequest,
) -> Result<Client, String> {
    let mut long_timeout = context.clone();
    long_timeout.timeouts.command = long_timeout.timeouts.command.max(ROTATE_TIMEOUT);
    let client = reach(&long_timeout, member).await.map_err(|_| "not responding")?.client;
    let old = state_at(&client).await.ok_or("not responding")?;
    let new = client.send(request).await.map_err(|why| why.to_string())?;
    let change = |old, new| match old == new {
        true => format!("{} unchanged", KeyId(new)),
        false => format!("{} -> {}", KeyId(old), KeyId(new)),
    };
    let master_key = change(old.master_key, new.master_key);
    note!(
        "{}: master key {master_key}, data key {}",
        member.name,
        change(old.data_key, new.data_key)
    );
    match old.master_key == new.master_key && !request.renews_data_key {
        true => Err(format!(
            "the first key in its key file or command is still {}",
            KeyId(new.master_key)
        )),
        false => Ok(client),
    }
}

/// Waits for a member to finish rotating. If it stalls, its disk may be full, so the caller must
/// not start a rotation on another member.
async fn await_rotation(client: &Client, name: &str) -> Result<(), &'static str> {
    let mut state = EncryptionState { is_rotating: true, ..EncryptionState::default() };
    let mut changed_at = Instant::now();
    let mut noted_at = Instant::now();
    let mut responded_at = Instant::now();

    while state.is_rotating {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(new) = state_at(client).await else {
            if responded_at.elapsed() > UNRESPONSIVE_TIMEOUT {
                return Err("not responding");
            }
            continue;
        };
        responded_at = Instant::now();
        if std::mem::replace(&mut state, new) != new {
            changed_at = responded_at;
        } else if changed_at.elapsed() > STALL_TIMEOUT {
            return Err(
                "the rotation has stalled, possibly because of a full disk or an unreadable \
                 value (check with `trimaran doctor`)",
            );
        }
        if let Some(left) = left(&state).filter(|_| noted_at.elapsed() > NOTE_INTERVAL) {
            note!("{name}: {left} remaining");
            noted_at = Instant::now();
        }
    }
    Ok(())
}
