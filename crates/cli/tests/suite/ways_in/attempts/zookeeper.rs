//! Attempts for ZooKeeper operations and four-letter words. The secret is in the data of `/vault`
//! and in the name of a child, and is protected by the ACL of `/vault`.

use super::Class::{self, Harmless, Probe, Znode};
use super::complete::opcodes;
use super::{Api, Attempt};
use crate::harness::zookeeper::string;

const ANY_VERSION: &[u8] = &[0xff; 4];
const END_OF_MULTI: &[u8] = &[0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff];

/// The four-letter words that only reveal counts and settings.
pub(crate) const PUBLIC_WORDS: &str = "conf dirs envi isro mntr ruok srvr stat wchs";
/// The remaining four-letter words. They bypass ACLs, so the operator must enable them explicitly.
const OTHER_WORDS: &str = "cons crst dump srst wchc wchp";

/// Returns an ACL that grants all permissions to one identity.
pub(crate) fn acl(scheme: &str, id: &str) -> Vec<u8> {
    [vec![0, 0, 0, 1, 0, 0, 0, 31], string(scheme), string(id)].concat()
}

/// Returns the request for the operation with this name.
pub(crate) fn operation(class: Class, name: &str, fields: &[&[u8]]) -> Attempt {
    let request = [&[0, 0, 0, 1], &opcodes()[name].to_be_bytes(), &fields.concat()[..]].concat();
    Attempt::new(Api::ZooKeeper, class, name, string(request))
}

pub(super) fn all() -> Vec<Attempt> {
    let vault = &string("/vault");
    let child = &string("/vault/new");
    let data = &string("changed");
    let open = &acl("world", "anyone");
    let int = i32::to_be_bytes;
    let part = |opcode| [&int(opcode)[..], &[0], ANY_VERSION].concat();
    let delete = operation(Znode, "DELETE", &[child, ANY_VERSION]);
    let watches = &[&[0; 8][..], &int(1), vault, &[0; 8]].concat();
    let stale_reconfig =
        operation(Znode, "RECONFIG", &[&[0xff; 4], &string("9"), &[0xff; 4], &[1; 8]]);
    let mut all = vec![
        operation(Harmless, "PING", &[]),
        operation(Harmless, "SYNC", &[vault]),
        operation(Harmless, "WHO_AM_I", &[]),
        operation(Harmless, "GET_EPHEMERALS", &[&string("/")]),
        operation(Class::PublicZnode, "GET_DATA", &[&string("/"), &[0]]),
        operation(Znode, "EXISTS", &[vault, &[0]]),
        operation(Znode, "GET_DATA", &[vault, &[0]]),
        operation(Znode, "GET_ACL", &[vault]),
        operation(Znode, "GET_CHILDREN", &[vault, &[0]]),
        operation(Znode, "GET_CHILDREN2", &[vault, &[0]]),
        operation(Znode, "GET_ALL_CHILDREN_NUMBER", &[vault]),
        operation(Znode, "MULTI_READ", &[&part(4), vault, &[0], END_OF_MULTI]),
        operation(Class::Unserved, "CHECK", &[vault, ANY_VERSION]),
        operation(Znode, "MULTI", &[&part(13), vault, ANY_VERSION, END_OF_MULTI]),
        operation(Znode, "SET_DATA", &[vault, data, ANY_VERSION]),
        operation(Znode, "SET_ACL", &[vault, open, ANY_VERSION]),
        operation(Znode, "MULTI", &[&part(5), vault, data, ANY_VERSION, END_OF_MULTI]),
        operation(Znode, "CREATE", &[child, data, open, &int(2)]),
        operation(Znode, "CREATE2", &[child, data, open, &int(2)]),
        operation(Znode, "CREATE_TTL", &[child, data, open, &int(6), &int(0), &int(600_000)]),
        operation(Znode, "CREATE_CONTAINER", &[child, data, open, &int(4)]),
        delete,
        Attempt { late_error: Some("error -103"), ..stale_reconfig },
        operation(Harmless, "ADD_WATCH", &[&string("/"), &int(1)]),
        operation(Harmless, "CHECK_WATCHES", &[&string("/"), &int(3)]),
        operation(Harmless, "REMOVE_WATCHES", &[&string("/"), &int(3)]),
        operation(Harmless, "SET_WATCHES", &[watches]),
        operation(Harmless, "SET_WATCHES2", &[watches, &[0; 8]]),
        operation(Harmless, "AUTH", &[&int(0), &string("digest"), &string("eve:guess")]),
        operation(Harmless, "CLOSE_SESSION", &[]),
        Attempt { late_error: Some("error -115"), ..operation(Harmless, "SASL", &[&string("")]) },
    ];
    for (class, words) in [(Probe, PUBLIC_WORDS), (Class::Administration, OTHER_WORDS)] {
        all.extend(words.split(' ').map(|word| Attempt::new(Api::Words, class, word, word)));
    }
    all
}
