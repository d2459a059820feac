//! `encryption`: makes master keys, shows the state of the members' files, and rotates their keys.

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
/// Progress is printed at most this often.
const NOTE_INTERVAL: Duration = Duration::from_secs(2);
/// The wait ends if a member does not answer for so long.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// It also ends if a member reports the same for so long.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// A member may take 20 s to read its keys.
const ROTATE_TIMEOUT: Duration = Duration::from_secs(30);
/// A key file has room for about twice as many.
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
                                "{}: {why}. It goes on when it can; no further member was asked",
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
                    "not all members have rotated their keys, so keep the former master key\n  {}",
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
                "{} has too many keys\n  try: remove those that `trimaran encryption status` does not show",
                file.display()
            )));
        }
        [old.current].iter().chain(&old.former).for_each(|key| text += &encryption::to_line(key));
        key_file::update(file, &text)?;
    } else if file.exists() {
        return Err(Failure::error(format!(
            "{} already exists and was not changed\n  try: --prepend, to rotate to a new key",
            file.display()
        )));
    } else {
        key_file::create(file, &text)?;
    }
    write(format!("Wrote the key {} to {}\n", load()?.current.id(), file.display()))?;
    note!("Keep a copy elsewhere: without this key, the data cannot be read.");
    Ok(())
}

/// The members that have started: the others have no files. A list without a leader may lack one, and is not enough to call
/// a cluster encrypted.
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
        Some((name, _)) => Err(Failure::error(format!("{name} does not answer"))),
        None => Ok(()),
    }
}

/// Returns a client of the member.
async fn begin_rotation(
    context: &ClientContext,
    member: &Member,
    request: RotateKeysRequest,
) -> Result<Client, String> {
    let mut patient = context.clone();
    patient.timeouts.command = patient.timeouts.command.max(ROTATE_TIMEOUT);
    let client = reach(&patient, member).await.map_err(|_| "it does not answer")?.client;
    let old = state_at(&client).await.ok_or("it does not answer")?;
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
        true => Err(format!("its first key is still {}", KeyId(new.master_key))),
        false => Ok(client),
    }
}

/// A member that makes no progress may have filled its disk, so no other one should begin.
async fn await_rotation(client: &Client, name: &str) -> Result<(), &'static str> {
    let mut state = EncryptionState { is_rotating: true, ..EncryptionState::default() };
    let mut changed_at = Instant::now();
    let mut noted_at = Instant::now();
    let mut heard_at = Instant::now();

    while state.is_rotating {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(new) = state_at(client).await else {
            if heard_at.elapsed() > SILENCE_TIMEOUT {
                return Err("it does not answer");
            }
            continue;
        };
        heard_at = Instant::now();
        if std::mem::replace(&mut state, new) != new {
            changed_at = heard_at;
        } else if changed_at.elapsed() > STALL_TIMEOUT {
            return Err(
                "it makes no progress; a full disk or an unreadable value stops a rotation, and `trimaran doctor` reports both",
            );
        }
        if let Some(left) = left(&state).filter(|_| noted_at.elapsed() > NOTE_INTERVAL) {
            note!("{name}: {left} to go");
            noted_at = Instant::now();
        }
    }
    Ok(())
}
