//! Formats the responses of `auth`, `user` and `role`.

use super::{fields, json};
use crate::args::key_range::KeyRange;
use crate::print::format::{Lines, Printer};
use crate::print::object::{Json, Object};
use client::authpb::{Permission, permission::Type};
use client::wire::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserAddResponse,
    AuthUserGetResponse, AuthUserListResponse, ResponseHeader,
};
use prost::Message;

/// Formats a response that only has a header. The simple format prints `sentence` instead.
pub(crate) fn done(printer: Printer, header: Option<ResponseHeader>, sentence: &str) -> Vec<u8> {
    match printer.format {
        Lines::Simple => format!("{sentence}\n").into_bytes(),
        Lines::Json => json::with_header(header.as_ref()).line(),
        Lines::Fields => fields::header(header.as_ref(), printer.hex).into_bytes(),
        // All header-only messages have the same encoding.
        Lines::Protobuf => AuthUserAddResponse { header }.encode_to_vec(),
    }
}

/// Formats the authentication status. The `fields` format is not supported.
pub(crate) fn status(format: Lines, response: &AuthStatusResponse) -> Vec<u8> {
    let AuthStatusResponse { header, enabled, auth_revision } = response;
    match format {
        Lines::Simple | Lines::Fields => {
            format!("Authentication Status: {enabled}\nAuthRevision: {auth_revision}\n")
                .into_bytes()
        }
        Lines::Json => {
            let object = json::with_header(header.as_ref()).omit_empty("enabled", *enabled);
            object.omit_empty("authRevision", *auth_revision).line()
        }
        Lines::Protobuf => response.encode_to_vec(),
    }
}

/// Formats the list of users. The `fields` format is not supported.
pub(crate) fn users(format: Lines, response: &AuthUserListResponse) -> Vec<u8> {
    match format {
        Lines::Simple | Lines::Fields => name_lines(&response.users),
        Lines::Json => name_json(response.header, "users", &response.users),
        Lines::Protobuf => response.encode_to_vec(),
    }
}

/// Formats the list of roles.
pub(crate) fn roles(printer: Printer, response: &AuthRoleListResponse) -> Vec<u8> {
    match printer.format {
        Lines::Simple => name_lines(&response.roles),
        Lines::Json => name_json(response.header, "roles", &response.roles),
        Lines::Fields => {
            let header = fields::header(response.header.as_ref(), printer.hex);
            let quoted = |role: &String| format!(" {}", fields::quoted(role.as_bytes()));
            let roles: String = response.roles.iter().map(quoted).collect();
            format!("{header}\"Roles\" :{roles}\n").into_bytes()
        }
        Lines::Protobuf => response.encode_to_vec(),
    }
}

fn name_lines(names: &[String]) -> Vec<u8> {
    names.iter().map(|name| format!("{name}\n")).collect::<String>().into_bytes()
}

fn name_json(header: Option<ResponseHeader>, field: &str, names: &[String]) -> Vec<u8> {
    json::with_header(header.as_ref()).omit_empty(field, Json::list(names)).line()
}

/// Formats a user's roles. The `fields` format is not supported.
pub(crate) fn user(format: Lines, name: &str, response: &AuthUserGetResponse) -> Vec<u8> {
    match format {
        Lines::Simple | Lines::Fields => {
            let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
            format!("User: {name}\nRoles:{roles}\n").into_bytes()
        }
        Lines::Json => name_json(response.header, "roles", &response.roles),
        Lines::Protobuf => response.encode_to_vec(),
    }
}

/// Formats a role's permissions.
pub(crate) fn role(printer: Printer, name: &str, response: &AuthRoleGetResponse) -> Vec<u8> {
    let AuthRoleGetResponse { header, perm } = response;
    match printer.format {
        Lines::Simple => {
            let lines = |without: Type| -> String {
                // Older servers return no permissions for the root role, which has full access.
                if name == "root" && perm.is_empty() {
                    return "\t[, <open ended>\n".to_owned();
                }
                perm.iter().filter(|it| it.perm_type() != without).map(line).collect()
            };
            let read = lines(Type::Write);
            let write = lines(Type::Read);
            format!("Role {name}\nKV Read:\n{read}KV Write:\n{write}").into_bytes()
        }
        Lines::Json => {
            let permissions = Json::list(perm.iter().map(permission));
            json::with_header(header.as_ref()).omit_empty("perm", permissions).line()
        }
        Lines::Fields => {
            let mut out = fields::header(header.as_ref(), printer.hex);
            for it in perm {
                fields::field(&mut out, "PermType", format!(" {}", it.perm_type().as_str_name()));
                fields::field(&mut out, "Key", fields::quoted(&it.key));
                fields::field(&mut out, "RangeEnd", fields::quoted(&it.range_end));
            }
            out.into_bytes()
        }
        Lines::Protobuf => response.encode_to_vec(),
    }
}

fn line(permission: &Permission) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let Permission { key, range_end, .. } = permission;
    let range = match &range_end[..] {
        [] => return format!("\t{}\n", text(key)),
        [0] => format!("[{}, <open ended>", text(key)),
        end => format!("[{}, {})", text(key), text(end)),
    };
    let is_prefix = !key.is_empty() && KeyRange::prefix(key.to_vec()).end == range_end[..];
    let prefix = if is_prefix { format!(" (prefix {})", text(key)) } else { String::new() };
    format!("\t{range}{prefix}\n")
}

fn permission(permission: &Permission) -> Object {
    Object::default()
        .omit_empty("permType", permission.perm_type)
        .omit_empty("key", &permission.key)
        .omit_empty("range_end", &permission.range_end)
}
