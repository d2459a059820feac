//! Decodes the bodies of requests that read or modify znodes.

use super::auth;
use super::wire::Input;
use super::wire::opcode::{
    ADD_WATCH, CHECK, CHECK_WATCHES, CREATE, CREATE_CONTAINER, CREATE_TTL, CREATE2, DELETE, EXISTS,
    GET_ACL, GET_ALL_CHILDREN_NUMBER, GET_CHILDREN, GET_CHILDREN2, GET_DATA, GET_EPHEMERALS,
    REMOVE_WATCHES, SET_ACL, SET_DATA,
};
use alloc::vec::Vec;
use zookeeper::{Acls, Code, Identity, Mode, Op, Read, WatchKind};

/// The maximum TTL of a znode in milliseconds.
const TTL_MS_MAX: u64 = (1 << 40) - 1;

/// The maximum depth of a path. It is limited because quotas and recursive watches visit every
/// ancestor of a znode.
pub(super) const DEPTH_MAX: usize = 256;

/// The maximum number of operations in a `multi`. This bounds the memory of a decoded request,
/// while the meter bounds its work.
const MULTI_OPS_MAX: usize = base::limits::TXN_OPS_MAX;

/// The maximum total size of the ACLs in one request, after expanding the `auth` scheme.
const ACL_BYTES_MAX: usize = 4 << 20;

/// Decodes the operations in one request.
#[derive(Debug)]
pub(super) struct Decoder<'a> {
    pub(super) credentials: &'a [Identity],
    pub(super) acl_bytes: usize,
    /// Whether the request is a `multi`, in which case invalid flags make the entire request
    /// malformed.
    pub(super) is_multi: bool,
}

impl Decoder<'_> {
    pub(super) fn op(&mut self, input: &mut Input, opcode: i32) -> Result<Op, Code> {
        let path = input.path()?;
        Ok(match opcode {
            CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL => {
                let data = input.buffer()?;
                let acls = self.acls(input)?;
                let flags = input.int()?;
                let ttl = (opcode == CREATE_TTL).then(|| input.long()).transpose()?;
                if self.is_multi && !matches!((flags, ttl), (0..=4, _) | (5 | 6, Some(_))) {
                    return Err(Code::MarshallingError);
                }
                let depth = path.bytes().iter().filter(|byte| **byte == b'/').count();
                let is_well_formed = (1..=DEPTH_MAX).contains(&depth) && !path.bytes().contains(&0);
                match (mode(flags, ttl).filter(|_| is_well_formed), acls) {
                    (Some(mode), Ok(acls)) => Op::Create {
                        path,
                        data,
                        acls,
                        mode,
                        is_sequential: matches!(flags, 2 | 3 | 6),
                    },
                    (Some(_), Err(code)) => Op::Fail { code },
                    (None, _) => Op::Fail { code: Code::BadArguments },
                }
            }
            DELETE => Op::Delete { path, version: input.int()? },
            SET_DATA => Op::SetData { path, data: input.buffer()?, version: input.int()? },
            CHECK => Op::Check { path, version: input.int()? },
            SET_ACL => match (self.acls(input)?, input.int()?) {
                _ if !path.is_legal() => Op::Fail { code: Code::BadArguments },
                (Ok(acls), version) => Op::SetAcl { path, acls, version },
                (Err(code), _) => Op::Fail { code },
            },
            _ => return Err(Code::MarshallingError),
        })
    }

    /// Decodes an ACL. An outer error means that the frame is malformed, while an inner error only
    /// fails the operation.
    fn acls(&mut self, input: &mut Input) -> Result<Result<Acls, Code>, Code> {
        let sent = input.list(|it| Ok((it.int()?, it.string()?, it.string()?)))?;
        let acls = auth::resolve(sent, self.credentials);
        self.acl_bytes +=
            acls.iter().flat_map(|it| it.iter()).map(|it| 16 + it.identity.id.len()).sum::<usize>();
        if self.acl_bytes > ACL_BYTES_MAX { Err(Code::MarshallingError) } else { Ok(acls) }
    }
}

fn mode(flags: i32, ttl: Option<i64>) -> Option<Mode> {
    match (flags, ttl.filter(|ms| *ms >= 0).map(i64::cast_unsigned)) {
        (0 | 2, None) => Some(Mode::Persistent),
        (1 | 3, None) => Some(Mode::Ephemeral),
        (4, None) => Some(Mode::Container),
        (5 | 6, Some(ms @ 1..=TTL_MS_MAX)) => Some(Mode::Ttl { ms }),
        _ => None,
    }
}

/// Decodes a read request.
pub(super) fn read(input: &mut Input, opcode: i32) -> Result<Read, Code> {
    use WatchKind::{Children, Data, Persistent, Recursive};
    let path = input.path()?;
    Ok(match opcode {
        EXISTS if path.bytes().contains(&0) => return Err(Code::BadArguments),
        EXISTS => Read::Exists { path, watch: input.boolean()? },
        GET_DATA => Read::Data { path, watch: input.boolean()? },
        GET_CHILDREN | GET_CHILDREN2 => Read::Children { path, watch: input.boolean()? },
        GET_ACL => Read::Acl { path },
        GET_ALL_CHILDREN_NUMBER => Read::Descendants { path },
        GET_EPHEMERALS => Read::Ephemerals { prefix: path.bytes().clone() },
        ADD_WATCH => match input.int()? {
            0 => Read::Watch { path, kind: Persistent, since: 0 },
            1 => Read::Watch { path, kind: Recursive, since: 0 },
            _ => return Err(Code::MarshallingError),
        },
        CHECK_WATCHES | REMOVE_WATCHES => {
            let kinds: &[WatchKind] = match input.int()? {
                1 => &[Children],
                2 => &[Data],
                3 => &[Children, Data, Persistent, Recursive],
                4 => &[Persistent],
                5 => &[Recursive],
                _ => return Err(Code::MarshallingError),
            };
            Read::FindWatch { path, kinds: kinds.into(), remove: opcode == REMOVE_WATCHES }
        }
        _ => return Err(Code::MarshallingError),
    })
}

/// Decodes the operations in a `multi` or `multiRead`, using `item` for each. Returns the opcodes
/// and the decoded operations.
pub(super) fn multi<T>(
    input: &mut Input,
    allowed: &[i32],
    mut item: impl FnMut(&mut Input, i32) -> Result<T, Code>,
) -> Result<(Vec<i32>, Vec<T>), Code> {
    let mut all = (Vec::new(), Vec::new());
    while let (opcode, false, _) = (input.int()?, input.boolean()?, input.int()?) {
        if !allowed.contains(&opcode) || all.0.len() == MULTI_OPS_MAX {
            return Err(Code::MarshallingError);
        }
        all.0.push(opcode);
        all.1.push(item(input, opcode)?);
    }
    Ok(all)
}
