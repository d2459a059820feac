//! Implements `auth`, `user` and `role`, with etcdctl-compatible output.

use crate::args::key_range::{KeyRange, RangeFlags};
use crate::args::{
    AuthSwitchCommand, GrantPermissionArgs, RevokePermissionArgs, RoleCommand, UserAddArgs,
    UserCommand, UserGetArgs,
};
use crate::command::cluster::shards::cluster_status;
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::os::password;
use crate::output::{note, write};
use crate::print::Lines;
use crate::print::etcdctl::users as print;
use client::Cause;
use client::authpb::{Permission, UserAddOptions, permission::Type};
use client::own::{OpenClusterRequest, exposure::Level};
use client::wire::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest, ResponseHeader,
};
use diagnosis::cluster_status::ClusterStatus;
use flags::Program;
use std::ffi::OsString;

const ROOT: &str = "root";

pub(super) async fn open(context: &ClientContext) -> Result<(), Failure> {
    context.client.send(OpenClusterRequest {}).await?;
    write(
        "The cluster is open while authentication is disabled. Any client can now back up or \
         delete any keyspace, regardless of its ACLs.\n",
    )
}

pub(super) async fn auth(
    command: &AuthSwitchCommand,
    context: &ClientContext,
) -> Result<(), Failure> {
    let client = &context.client;
    match command {
        AuthSwitchCommand::Enable => {
            // Fetch the status first, because it requires credentials once authentication is
            // enabled. This fails against etcd, which has no such request.
            let status = cluster_status(context).await.ok();
            loop {
                match client.send(AuthEnableRequest {}).await {
                    Ok(_) => break,
                    // Like etcdctl, grant the missing role and retry.
                    Err(error) if error.has_cause(Cause::RootRoleMissing) => {
                        make_root(context).await?;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            for gap in status.iter().flat_map(ClusterStatus::gaps) {
                note!("still accessible without authentication: {gap}");
            }
            if status.is_some_and(|it| it.keyspace(config::ZOOKEEPER_KEYSPACE).is_some()) {
                note!(
                    "still accessible without authentication: ZooKeeper sessions and \
                     four-letter words (but not znodes)"
                );
            }
            write("Authentication Enabled\n")
        }
        AuthSwitchCommand::Disable => {
            client.send(AuthDisableRequest {}).await?;
            write("Authentication Disabled\n")
        }
        AuthSwitchCommand::Status => {
            let response = client.send(AuthStatusRequest {}).await?;
            let format = context.format.lines()?;
            let mut text = print::status(format, &response);
            if format == Lines::Simple && Program::current() == Program::Trimaran {
                text.extend(protection_line(context).await.unwrap_or_default().bytes());
            }
            write(text)
        }
    }
}

/// Describes the member's access policy while authentication is disabled. Returns `None` if it is
/// open, as in etcd.
async fn protection_line(context: &ClientContext) -> Option<&'static str> {
    match context.client.send(KNOWN_KEYSPACES).await.ok()?.exposure?.enforced() {
        Level::Open => None,
        Level::ClosedExceptEtcd => {
            Some("Access while authentication is disabled: closed, except for etcd keys\n")
        }
        Level::Closed => Some("Access while authentication is disabled: closed\n"),
    }
}

async fn make_root(context: &ClientContext) -> Result<(), Failure> {
    let made = context.client.send(AuthRoleAddRequest { name: ROOT.into() }).await;
    if let Err(error) = made
        && !error.has_cause(Cause::RoleExists)
    {
        return Err(error.into());
    }
    let request = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    context.client.send(request).await?;
    Ok(())
}

pub(super) async fn user(command: &UserCommand, context: &ClientContext) -> Result<(), Failure> {
    let client = &context.client;
    match command {
        UserCommand::Add(args) => add(args, context).await,
        UserCommand::Get(args) => get(args, context).await,
        UserCommand::List => {
            let response = client.send(AuthUserListRequest {}).await?;
            write(print::users(context.format.lines()?, &response))
        }
        UserCommand::Delete(args) | UserCommand::Remove(args) => {
            let name = one(&args.words, "user delete command requires user name as its argument")?;
            let header = client.send(AuthUserDeleteRequest { name: name.clone() }).await?.header;
            done(context, header, format!("User {name} deleted"))
        }
        UserCommand::Passwd(args) => {
            let name = one(&args.words, "user passwd command requires user name as its argument")?;
            let password = new_password(&name, args.interactive)?;
            let request =
                AuthUserChangePasswordRequest { name, password, hashed_password: String::new() };
            done(context, client.send(request).await?.header, "Password updated".to_owned())
        }
        UserCommand::GrantRole(args) => {
            let why = "user grant command requires user name and role name as its argument";
            let [user, role] = two(&args.words, why)?;
            let message = format!("Role {role} is granted to user {user}");
            let header = client.send(AuthUserGrantRoleRequest { user, role }).await?.header;
            done(context, header, message)
        }
        UserCommand::RevokeRole(args) => {
            let why = "user revoke-role requires user name and role name as its argument";
            let [name, role] = two(&args.words, why)?;
            let message = format!("Role {role} is revoked from user {name}");
            let header = client.send(AuthUserRevokeRoleRequest { name, role }).await?.header;
            done(context, header, message)
        }
    }
}

async fn add(args: &UserAddArgs, context: &ClientContext) -> Result<(), Failure> {
    let word = one(&args.words, "user add command requires user name as its argument")?;
    let (name, password) = match word.split_once(':') {
        _ if args.no_password => (word, String::new()),
        _ if !args.new_user_password.is_empty() => (word, args.new_user_password.clone()),
        Some(("", _)) => {
            return Err(Failure::arguments("empty user name is not allowed"));
        }
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => {
            let password = new_password(&word, args.interactive)?;
            (word, password)
        }
    };
    let options = Some(UserAddOptions { no_password: args.no_password });
    let message = format!("User {name} created");
    let request = AuthUserAddRequest { name, password, options, hashed_password: String::new() };
    done(context, context.client.send(request).await?.header, message)
}

async fn get(args: &UserGetArgs, context: &ClientContext) -> Result<(), Failure> {
    let name = one(&args.words, "user get command requires user name as its argument")?;
    let response = context.client.send(AuthUserGetRequest { name: name.clone() }).await?;
    if !args.detail {
        return write(print::user(context.format.lines()?, &name, &response));
    }
    write(format!("User: {name}\n").into_bytes())?;
    for name in response.roles {
        let response = context.client.send(AuthRoleGetRequest { role: name.clone() }).await?;
        write("\n")?;
        write(print::role(context.printer()?, &name, &response))?;
    }
    Ok(())
}

/// Reads a new password, either by prompting twice or by reading one line from stdin.
fn new_password(name: &str, interactive: bool) -> Result<String, Failure> {
    if !interactive {
        return password::read(&std::io::stdin());
    }
    let password = password::prompt(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let again = password::prompt(&format!("Type password of {name} again for confirmation: "))?;
    if password != again {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(password)
}

pub(super) async fn role(command: &RoleCommand, context: &ClientContext) -> Result<(), Failure> {
    let client = &context.client;
    match command {
        RoleCommand::Add(args) => {
            let name = one(&args.words, "role add command requires role name as its argument")?;
            let header = client.send(AuthRoleAddRequest { name: name.clone() }).await?.header;
            done(context, header, format!("Role {name} created"))
        }
        RoleCommand::Get(args) => {
            let name = one(&args.words, "role get command requires role name as its argument")?;
            let response = client.send(AuthRoleGetRequest { role: name.clone() }).await?;
            write(print::role(context.printer()?, &name, &response))
        }
        RoleCommand::List => {
            let response = client.send(AuthRoleListRequest {}).await?;
            write(print::roles(context.printer()?, &response))
        }
        RoleCommand::Delete(args) | RoleCommand::Remove(args) => {
            let role = one(&args.words, "role delete command requires role name as its argument")?;
            let header = client.send(AuthRoleDeleteRequest { role: role.clone() }).await?.header;
            done(context, header, format!("Role {role} deleted"))
        }
        RoleCommand::GrantPermission(args) => grant(args, context).await,
        RoleCommand::RevokePermission(args) => revoke(args, context).await,
    }
}

async fn grant(args: &GrantPermissionArgs, context: &ClientContext) -> Result<(), Failure> {
    let Some(([name, access], keys @ [_, ..])) = args.words.split_first_chunk() else {
        return Err(Failure::arguments(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
        ));
    };
    let name = text(name);
    let access = text(access);
    let upper = access.to_uppercase();
    let Some(perm_type) = Type::from_str_name(&upper) else {
        return Err(Failure::arguments(format!("invalid permission type: {access}")));
    };
    let range = permission_range(keys, args.reach)?;
    let key = range.key.into();
    let range_end = range.end.into();
    let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
    let message = format!("Role {name} updated");
    let request = AuthRoleGrantPermissionRequest { name, perm };
    done(context, context.client.send(request).await?.header, message)
}

async fn revoke(args: &RevokePermissionArgs, context: &ClientContext) -> Result<(), Failure> {
    let Some((role, keys @ [_, ..])) = args.words.split_first() else {
        return Err(Failure::arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let role = text(role);
    let KeyRange { key, end } = permission_range(keys, args.reach)?;
    let start = keys.first().map(text).unwrap_or_default();
    let what = match &end[..] {
        [] => format!("key {start}"),
        [0] => format!("range [{start}, <open ended>"),
        end => format!("range [{start}, {})", String::from_utf8_lossy(end)),
    };
    let message = format!("Permission of {what} is revoked from role {role}");
    let key = key.into();
    let range_end = end.into();
    let request = AuthRoleRevokePermissionRequest { role, key, range_end };
    done(context, context.client.send(request).await?.header, message)
}

/// Parses the key range of a permission. Errors use etcdctl's wording.
fn permission_range(keys: &[OsString], flags: RangeFlags) -> Result<KeyRange, Failure> {
    let why = match (keys.len(), flags.prefix, flags.from_key) {
        (1, true, true) => "--from-key and --prefix flags are mutually exclusive",
        (2.., true, _) => "unexpected endkey argument with --prefix flag",
        (2.., _, true) => "unexpected endkey argument with --from-key flag",
        // An empty key is probably an unset shell variable, and would grant access to every key up
        // to the range end.
        (2.., ..) if keys.first().is_some_and(|key| key.is_empty()) => {
            "the key must not be empty if an endkey is given"
        }
        _ => {
            let range = KeyRange::of(keys, flags, "role")?;
            // Keys cannot be empty, so substitute the smallest possible key.
            let key = if range.key.is_empty() { vec![0] } else { range.key };
            return Ok(KeyRange { key, end: range.end });
        }
    };
    Err(Failure::arguments(why))
}

fn text(word: &OsString) -> String {
    word.to_string_lossy().into_owned()
}

fn one(words: &[String], why: &str) -> Result<String, Failure> {
    match words {
        [word] => Ok(word.clone()),
        _ => Err(Failure::arguments(why)),
    }
}

fn two(words: &[String], why: &str) -> Result<[String; 2], Failure> {
    <[String; 2]>::try_from(words.to_vec()).map_err(|_| Failure::arguments(why))
}

/// Prints a confirmation message or the response header, depending on the output format.
fn done(
    context: &ClientContext,
    header: Option<ResponseHeader>,
    sentence: String,
) -> Result<(), Failure> {
    write(print::done(context.printer()?, header, &sentence))
}
