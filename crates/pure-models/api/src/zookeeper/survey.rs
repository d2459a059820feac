//! Finds znodes in an imported tree that clients would no longer be able to read or write the way
//! they did on ZooKeeper.

use super::auth::{self, ACL_ADDRESSES_MAX, ACL_ENTRIES_MAX, ACL_ID_BYTES_MAX};
use super::request::DEPTH_MAX;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::REQUEST_BYTES_MAX;
use bytes::Bytes;
use model::contract::DataModel;
use zookeeper::{Acl, Acls, Data, Path, PathSample, Scheme, StoredZnode};

/// The size of a create request excluding its path, data and ACL entries: the header, three
/// lengths, the flags and a TTL.
const CREATE_BYTES: usize = 32;
/// The size of an ACL entry excluding its scheme and ID.
const ACL_ENTRY_BYTES: usize = 12;
/// The size of a response excluding its data or names: the header, a length and a `Stat`.
const RESPONSE_BYTES: usize = 88;

/// A potential problem with a znode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Finding {
    LargeData,
    DataBeyondRequests,
    LongList,
    ListBeyondResponses,
    DeepPath,
    RejectedAcl,
    SaslAcl,
    CertificateAcl,
    LastSequenceNumber,
    HardQuota,
}

/// The findings collected so far.
#[derive(Default, Debug)]
struct Survey {
    found: BTreeMap<Finding, PathSample>,
    /// The `jute.maxbuffer` value needed for the znodes in [`Finding::LargeData`].
    data_bytes: usize,
    /// The `jute.maxbuffer` value needed for the znodes in [`Finding::LongList`].
    list_bytes: usize,
}

/// Returns warnings about `tree` for the operator, as complete sentences. `max_buffer_bytes` is the
/// value of `jute.maxbuffer`.
#[must_use]
pub fn survey(tree: &Data, max_buffer_bytes: usize) -> Vec<String> {
    let mut survey = Survey::default();
    let mut lists = BTreeMap::<Path, usize>::new();
    let mut acl_findings = BTreeMap::<Acls, Vec<Finding>>::new();
    for (path, znode) in tree.znodes() {
        let of_acl = acl_findings.entry(znode.acls.clone()).or_insert_with(|| of_acl(&znode.acls));
        of_acl.iter().for_each(|finding| survey.add(*finding, &path));
        survey.add_znode(&path, &znode, max_buffer_bytes);
        let name = path.bytes().rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        *lists.entry(path.parent()).or_insert(RESPONSE_BYTES) += 4 + name.len();
    }
    for (path, bytes) in lists {
        if bytes as u64 > Data::RESPONSE_BYTES_MAX {
            survey.add(Finding::ListBeyondResponses, &path);
        } else if bytes > max_buffer_bytes {
            survey.add(Finding::LongList, &path);
            survey.list_bytes = survey.list_bytes.max(bytes);
        }
    }
    let remark = |(finding, paths): (&Finding, &PathSample)| {
        format!("{}\n  at: {paths}", survey.text(*finding, max_buffer_bytes))
    };
    survey.found.iter().map(remark).collect()
}

impl Survey {
    fn add(&mut self, finding: Finding, path: &Path) {
        self.found.entry(finding).or_default().add(path);
    }

    fn add_znode(&mut self, path: &Path, znode: &StoredZnode, max_buffer_bytes: usize) {
        let data = znode.data.as_deref().unwrap_or_default();
        let entry_bytes = |it: &Acl| {
            ACL_ENTRY_BYTES + auth::name_of(it.identity.scheme).len() + it.identity.id.len()
        };
        let acl_bytes: usize = znode.acls.iter().map(entry_bytes).sum();
        let request_bytes = CREATE_BYTES + path.bytes().len() + acl_bytes + data.len();
        if request_bytes > max_buffer_bytes.max(REQUEST_BYTES_MAX) {
            self.add(Finding::DataBeyondRequests, path);
        } else if request_bytes > max_buffer_bytes {
            self.add(Finding::LargeData, path);
            self.data_bytes = self.data_bytes.max(request_bytes).max(RESPONSE_BYTES + data.len());
        }
        if path.bytes().split(|byte| *byte == b'/').skip(1).count() > DEPTH_MAX {
            self.add(Finding::DeepPath, path);
        }
        if !(0..i32::MAX).contains(&znode.stat.cversion) {
            self.add(Finding::LastSequenceNumber, path);
        }
        if is_hard_quota(path, data) {
            self.add(Finding::HardQuota, path);
        }
    }

    fn text(&self, finding: Finding, max_buffer_bytes: usize) -> String {
        match finding {
            Finding::LargeData => format!(
                "Some znodes are too large to be rewritten, because jute.maxbuffer is \
                 {max_buffer_bytes}. Set jute.maxbuffer={} or higher on the servers (in zoo.cfg \
                 or with --zookeeper-max-buffer-bytes) and on the clients.",
                self.data_bytes
            ),
            Finding::DataBeyondRequests => format!(
                "Some znodes can be read but not rewritten, regardless of jute.maxbuffer, \
                 because requests are limited to {REQUEST_BYTES_MAX} bytes."
            ),
            Finding::LongList => format!(
                "Some znodes have so many children that Java clients need jute.maxbuffer={} or \
                 higher to list them.",
                self.list_bytes
            ),
            Finding::ListBeyondResponses => format!(
                "Some znodes have too many children to list, because responses are limited to \
                 {} bytes.",
                Data::RESPONSE_BYTES_MAX
            ),
            Finding::DeepPath => format!(
                "Some znodes cannot be recreated if deleted, because new paths are limited to \
                 {DEPTH_MAX} components."
            ),
            Finding::RejectedAcl => format!(
                "Some ACLs will be enforced but cannot be set again. New ACLs are limited to \
                 {ACL_ENTRIES_MAX} entries, {ACL_ADDRESSES_MAX} `ip` entries and \
                 {ACL_ID_BYTES_MAX} bytes of IDs, and must not contain malformed IDs."
            ),
            Finding::SaslAcl => {
                "Some ACLs refer to SASL users, who can only log in if they are configured with \
                 --zookeeper-sasl-users. Kerberos is not supported."
                    .into()
            }
            Finding::CertificateAcl => {
                "Some ACLs refer to client certificates, which require a TLS listener with \
                 --trusted-ca-file."
                    .into()
            }
            Finding::LastSequenceNumber => format!(
                "Some znodes have exhausted their sequence numbers, which stop at {} in Trimaran.",
                i32::MAX
            ),
            Finding::HardQuota => {
                "Some quotas have hard limits. Trimaran always enforces them, even without \
                 enforceQuota."
                    .into()
            }
        }
    }
}

fn of_acl(acls: &[Acl]) -> Vec<Finding> {
    let as_sent = |it: &Acl| {
        let scheme = Bytes::from_static(auth::name_of(it.identity.scheme));
        (it.permissions, scheme, it.identity.id.clone())
    };
    let is_rejected = auth::resolve(acls.iter().map(as_sent).collect(), &[]).is_err();
    let names = |scheme| acls.iter().any(|it| it.identity.scheme == scheme);
    let findings = [
        is_rejected.then_some(Finding::RejectedAcl),
        names(Scheme::Sasl).then_some(Finding::SaslAcl),
        names(Scheme::X509).then_some(Finding::CertificateAcl),
    ];
    findings.into_iter().flatten().collect()
}

fn is_hard_quota(path: &Path, data: &[u8]) -> bool {
    let is_set = |limit: &str| limit.starts_with(|first: char| first.is_ascii_digit());
    path.bytes().starts_with(b"/zookeeper/quota/")
        && path.bytes().ends_with(b"/zookeeper_limits")
        && String::from_utf8_lossy(data).split("HardLimit=").skip(1).any(is_set)
}
