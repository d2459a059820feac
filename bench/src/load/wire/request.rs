//! Encodes request headers with HPACK (RFC 7541). Each field takes only one byte after its first
//! use on a connection.

use client::KEYSPACE;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Method {
    Put,
    Range,
    Txn,
    Status,
    Delete,
    Compact,
    Grant,
    /// A streaming RPC, which behaves like a unary call if only one request is sent.
    KeepAlive,
    Watch,
    Lock,
    Unlock,
}

const METHODS: usize = Method::Unlock as usize + 1;

impl Method {
    fn path(self) -> &'static str {
        match self {
            Self::Put => "/etcdserverpb.KV/Put",
            Self::Range => "/etcdserverpb.KV/Range",
            Self::Txn => "/etcdserverpb.KV/Txn",
            Self::Status => "/etcdserverpb.Maintenance/Status",
            Self::Delete => "/etcdserverpb.KV/DeleteRange",
            Self::Compact => "/etcdserverpb.KV/Compact",
            Self::Grant => "/etcdserverpb.Lease/LeaseGrant",
            Self::KeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
            Self::Watch => "/etcdserverpb.Watch/Watch",
            Self::Lock => "/v3lockpb.Lock/Lock",
            Self::Unlock => "/v3lockpb.Lock/Unlock",
        }
    }
}

/// The static table entries for `:method: POST` and `:scheme: http`.
const POST_HTTP: [u8; 2] = [0x83, 0x86];
/// Static table indexes of header names.
const AUTHORITY: usize = 1;
const PATH: usize = 4;
const CONTENT_TYPE: usize = 31;
/// The index of the newest entry in the dynamic table.
const NEWEST: usize = 62;
/// A dynamic table size update to 0.
const NO_TABLE: u8 = 0x20;
/// A dynamic table size that is large enough for all our entries.
const TABLE: u32 = 4096;
pub(crate) const AUTHORITY_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Field {
    Path(Method),
    Authority,
    Te,
    ContentType,
    Keyspace,
}

#[derive(Debug)]
pub(crate) struct Requests {
    authority: String,
    keyspace: Option<String>,
    /// Our entries in the server's dynamic table, oldest first.
    table: Vec<Field>,
    /// True if the server supports a large enough dynamic table.
    has_table: bool,
    /// True if the next header block must set the table size to 0.
    reset_pending: bool,
    /// The cached header block for each method, or empty if there is none yet.
    ready: [Vec<u8>; METHODS],
    /// The last header block that was built. It cannot be cached if it modifies the table.
    once: Vec<u8>,
}

impl Requests {
    pub(crate) fn new(authority: &str, keyspace: Option<&str>) -> Self {
        Self {
            authority: authority.to_owned(),
            keyspace: keyspace.map(str::to_owned),
            table: Vec::new(),
            has_table: true,
            reset_pending: false,
            ready: Default::default(),
            once: Vec::new(),
        }
    }

    /// Applies the server's table size limit. If the limit is ever too small, the table is disabled
    /// for the rest of the connection.
    pub(crate) fn fit(&mut self, table: u32) {
        if table < TABLE && self.has_table {
            self.has_table = false;
            self.reset_pending = true;
            self.table.clear();
            self.ready.iter_mut().for_each(Vec::clear);
        }
    }

    /// Returns the header block for the next request. Blocks must be sent in the order in which
    /// they were returned.
    pub(crate) fn block(&mut self, method: Method) -> &[u8] {
        let at = method as usize;
        if self.ready.get(at).is_none_or(Vec::is_empty) {
            self.make(method);
        }
        match self.ready.get(at) {
            Some(ready) if !ready.is_empty() => ready,
            _ => &self.once,
        }
    }

    fn make(&mut self, method: Method) {
        let known = self.table.len();
        self.once.clear();
        let reset = std::mem::take(&mut self.reset_pending);
        self.once.extend(reset.then_some(NO_TABLE));
        self.once.extend(POST_HTTP);
        for field in [Field::Path(method), Field::Authority, Field::Te, Field::ContentType] {
            self.put(field);
        }
        if self.keyspace.is_some() {
            self.put(Field::Keyspace);
        }
        if self.table.len() != known {
            // Adding an entry shifts all indexes, which invalidates the cached blocks.
            self.ready.iter_mut().for_each(Vec::clear);
        } else if !reset && let Some(ready) = self.ready.get_mut(method as usize) {
            ready.clone_from(&self.once);
        }
    }

    fn put(&mut self, field: Field) {
        if let Some(at) = self.table.iter().position(|known| *known == field) {
            put_integer(&mut self.once, 0x80, 7, NEWEST + self.table.len() - 1 - at);
            return;
        }
        let (name, literal_name, value) = match field {
            Field::Path(method) => (PATH, "", method.path()),
            Field::Authority => (AUTHORITY, "", self.authority.as_str()),
            Field::Te => (0, "te", "trailers"),
            Field::ContentType => (CONTENT_TYPE, "", "application/grpc"),
            Field::Keyspace => (0, KEYSPACE, self.keyspace.as_deref().unwrap_or_default()),
        };
        let (first, prefix) = if self.has_table { (0x40, 6) } else { (0, 4) };
        put_integer(&mut self.once, first, prefix, name);
        if name == 0 {
            put_text(&mut self.once, literal_name);
        }
        put_text(&mut self.once, value);
        if self.has_table {
            self.table.push(field);
        }
    }
}

/// Encodes an integer (RFC 7541, section 5.1).
fn put_integer(out: &mut Vec<u8>, first: u8, prefix: u32, value: usize) {
    let most = (1usize << prefix) - 1;
    if value < most {
        out.push(first | value as u8);
        return;
    }
    out.push(first | most as u8);
    let mut rest = value - most;
    while rest >= 128 {
        out.push(0x80 | (rest % 128) as u8);
        rest /= 128;
    }
    out.push(rest as u8);
}

/// Encodes a string literal without Huffman coding (RFC 7541, section 5.2).
fn put_text(out: &mut Vec<u8>, text: &str) {
    put_integer(out, 0, 7, text.len());
    out.extend_from_slice(text.as_bytes());
}
