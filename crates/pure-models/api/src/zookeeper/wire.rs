//! An encoder for Jute, ZooKeeper's serialization format. Numbers are big-endian. Strings and lists
//! are prefixed with their length, where -1 means null.

use alloc::vec::Vec;
use zookeeper::{Names, Stat};

pub(super) use zookeeper::jute::Input;

/// Appends fields to a frame.
#[derive(Debug)]
pub(super) struct Output<'a>(&'a mut Vec<u8>);

/// Appends a length-prefixed frame, whose fields are written by `write`.
pub(super) fn frame(out: &mut Vec<u8>, write: impl FnOnce(&mut Output<'_>)) {
    let start = out.len();
    out.extend([0; 4]);
    write(&mut Output(out));
    let length = (out.len() - start - 4) as u32;
    out.iter_mut().skip(start).zip(length.to_be_bytes()).for_each(|(byte, new)| *byte = new);
}

impl Output<'_> {
    pub(super) fn int(&mut self, value: i32) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn long(&mut self, value: i64) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn boolean(&mut self, value: bool) -> &mut Self {
        self.0.push(value.into());
        self
    }

    pub(super) fn count(&mut self, count: usize) -> &mut Self {
        self.int(i32::try_from(count).unwrap_or(i32::MAX))
    }

    pub(super) fn string(&mut self, bytes: &[u8]) -> &mut Self {
        self.count(bytes.len()).0.extend_from_slice(bytes);
        self
    }

    pub(super) fn strings(&mut self, names: &Names) -> &mut Self {
        self.count(names.count()).0.extend_from_slice(names.as_jute());
        self
    }

    pub(super) fn buffer(&mut self, bytes: Option<&[u8]>) -> &mut Self {
        match bytes {
            Some(bytes) => self.string(bytes),
            None => self.int(-1),
        }
    }

    pub(super) fn stat(&mut self, it: &Stat) -> &mut Self {
        self.long(it.czxid).long(it.mzxid).long(it.ctime).long(it.mtime);
        self.int(it.version).int(it.cversion).int(it.aversion).long(it.ephemeral_owner);
        self.int(it.data_length).int(it.num_children).long(it.pzxid)
    }
}

/// The opcodes from `ZooDefs.OpCode`.
pub(super) mod opcode {
    macro_rules! opcodes {
        ($($name:ident = $code:literal),*) => { $(pub(in crate::zookeeper) const $name: i32 = $code;)* };
    }

    opcodes! {
        CREATE = 1, DELETE = 2, EXISTS = 3, GET_DATA = 4, SET_DATA = 5, GET_ACL = 6, SET_ACL = 7, GET_CHILDREN = 8,
        SYNC = 9, PING = 11, GET_CHILDREN2 = 12, CHECK = 13, MULTI = 14, CREATE2 = 15, RECONFIG = 16, CHECK_WATCHES = 17,
        REMOVE_WATCHES = 18, CREATE_CONTAINER = 19, CREATE_TTL = 21, MULTI_READ = 22, AUTH = 100, SET_WATCHES = 101,
        SASL = 102, GET_EPHEMERALS = 103, GET_ALL_CHILDREN_NUMBER = 104, SET_WATCHES2 = 105, ADD_WATCH = 106,
        WHO_AM_I = 107, CLOSE_SESSION = -11, ERROR = -1
    }
}
