//! Lists the known differences from etcd. docs/reference/etcd-compatibility.md explains them.

/// A combination of a client (etcdctl or ours) and a server (etcd or ours).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) our_client: bool,
    pub(crate) our_server: bool,
}

impl Pair {
    /// The reference combination: etcdctl with etcd.
    pub(crate) const THEIRS: Self = Self { our_client: false, our_server: false };
    pub(crate) const OTHERS: [Self; 3] = [
        Self { our_client: false, our_server: true },
        Self { our_client: true, our_server: false },
        Self { our_client: true, our_server: true },
    ];
}

/// The examples for which our client's output differs from etcdctl's. There is no such list for the
/// server: with etcdctl, it gives the same results as etcd.
pub(crate) const KNOWN: &[&str] = &[
    "version",
    "version word",
    "nonsense",
    "get --nonsense",
    "get foo --rev x",
    "lease nonsense",
    "endpoint",
    "get a b c",
    "put stray words here",
    "put foo bar -w xml",
    "watch w1 --rev 2 -w json",
    "txn -i -w simple",
    "alarm list word",
    "get --prefix k --min-mod-rev 4 --max-mod-rev 3",
    "get --prefix k --min-create-rev 4 --max-create-rev 3",
    "del x y",
    "del foo2 foo3 -w json",
    "lease revoke LEASE3 -w protobuf",
    "member remove zz",
    "snapshot status missing.db",
    "ETCDCTL_WRITE_OUT=json get k -w simple",
    "--endpoints=:1 --command-timeout=1s get k",
];

pub(crate) fn is_known(pair: Pair, line: &str) -> bool {
    pair.our_client && KNOWN.contains(&line)
}
