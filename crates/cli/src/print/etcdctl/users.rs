//! Formats the responses of `auth`, `user` and `role`.

use super::{fields, json};
use crate::args::key_range::KeyRange;
use crate::print::format::Lines;
use crate::print::object::{Json, Object};
use client::authpb::{Permission, permission::Type};
use client::wire::{AuthRoleGetResponse, AuthStatusResponse, AuthUserGetResponse, ResponseHeader};

/// A confirmation: the sentence, or the response header.
pub(crate) fn done(format: Lines, header: Option<&ResponseHeader>, sentence: &str) -> Vec<u8> {
    match format {
        Lines::Simple => format!("{sentence}\n").into_bytes(),
        Lines::Json => json::with_header(header).line(),
        Lines::Fields => fields::header(header).into_bytes(),
    }
}

/// Whether authentication is enabled.
pub(crate) fn status(format: Lines, response: &AuthStatusResponse) -> Vec<u8> {
    let AuthStatusResponse { header, enabled, auth_revision } = response;
    match format {
        Lines::Simple => {
            format!("Authentication Status: {enabled}\nAuthRevision: {auth_revision}\n")
                .into_bytes()
        }
        Lines::Json => {
            let object = json::with_header(header.as_ref()).omit_empty("enabled", *enabled);
            object.omit_empty("authRevision", *auth_revision).line()
        }
        Lines::Fields => {
            let mut out = fields::header(header.as_ref());
            fields::field(&mut out, "Enabled", enabled);
            fields::field(&mut out, "AuthRevision", auth_revision);
            out.into_bytes()
        }
    }
}

/// A list of users or roles.
pub(crate) struct NameList {
    /// The field names for `-w json` and for `-w fields`.
    pub(crate) name: &'static str,
    pub(crate) field: &'static str,
    pub(crate) header: Option<ResponseHeader>,
    pub(crate) names: Vec<String>,
}

impl NameList {
    pub(crate) fn lines(&self, format: Lines) -> Vec<u8> {
        let Self { name, field, header, names } = self;
        match format {
            Lines::Simple => {
                names.iter().map(|name| format!("{name}\n")).collect::<String>().into()
            }
            Lines::Json => {
                json::with_header(header.as_ref()).omit_empty(name, Json::list(names)).line()
            }
            Lines::Fields => {
                let mut out = fields::header(header.as_ref());
                names
                    .iter()
                    .for_each(|it| fields::field(&mut out, field, fields::quoted(it.as_bytes())));
                out.into_bytes()
            }
        }
    }
}

/// The roles of a user.
pub(crate) fn user(format: Lines, name: &str, response: &AuthUserGetResponse) -> Vec<u8> {
    match format {
        Lines::Simple => {
            let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
            format!("User: {name}\nRoles:{roles}\n").into_bytes()
        }
        format => {
            let header = response.header;
            let names = response.roles.clone();
            NameList { name: "roles", field: "Role", header, names }.lines(format)
        }
    }
}

/// What a role permits.
pub(crate) fn role(format: Lines, name: &str, response: &AuthRoleGetResponse) -> Vec<u8> {
    let AuthRoleGetResponse { header, perm } = response;
    match format {
        Lines::Simple => {
            let lines = |without: Type| -> String {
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
            let mut out = fields::header(header.as_ref());
            for it in perm {
                fields::field(&mut out, "PermType", format!("{:?}", it.perm_type().as_str_name()));
                fields::field(&mut out, "Key", fields::quoted(&it.key));
                fields::field(&mut out, "RangeEnd", fields::quoted(&it.range_end));
            }
            out.into_bytes()
        }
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
    let is_prefix = KeyRange::prefix(key.to_vec()).end == range_end[..];
    let prefix = if is_prefix { format!(" (prefix {})", text(key)) } else { String::new() };
    format!("\t{range}{prefix}\n")
}

fn permission(permission: &Permission) -> Object {
    Object::default()
        .omit_empty("permType", permission.perm_type)
        .omit_empty("key", &permission.key)
        .omit_empty("range_end", &permission.range_end)
}
