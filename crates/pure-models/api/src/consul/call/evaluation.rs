//! The rendered result of a blocking query's read, which identical queries can share.

use crate::consul::reply::Reply;
use alloc::string::String;
use base::Revision;
use bytes::Bytes;
use consul::Response;

/// Everything that a blocking query needs from one read. Clones share the body.
#[derive(Clone, Debug)]
pub struct Evaluation {
    /// The revision of the state that was read.
    pub(super) revision: Revision,
    /// The index of the result.
    pub(super) index: Revision,
    pub(super) is_linearizable: bool,
    pub(super) reply: Reply,
    /// The [`Reply::fingerprint`] of `reply`.
    pub(super) fingerprint: u64,
}

impl Evaluation {
    pub(super) fn new(response: &Response, is_linearizable: bool, reply: Reply) -> Self {
        let Response { revision, index, .. } = *response;
        Self { revision, index, is_linearizable, fingerprint: reply.fingerprint(), reply }
    }

    /// Returns the body of the reply.
    #[must_use]
    pub const fn body(&self) -> &Bytes {
        &self.reply.body
    }

    /// Passes the body through `guard`, which must return the same bytes. This lets a driver tie a
    /// resource to the lifetime of the body.
    #[must_use]
    pub fn guard_body(mut self, guard: impl FnOnce(Bytes) -> Bytes) -> Self {
        self.reply.body = guard(self.reply.body);
        self
    }
}

/// Returns a key that two blocking queries of the same caller only have in common if they render
/// every state in the same way. `target` is the raw path and query string, and `agent` is the node
/// name of the caller's agent.
#[must_use]
pub fn rendering_key(target: &str, agent: &str) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut key = form_urlencoded::Serializer::new(String::new());
    let is_near_agent =
        form_urlencoded::parse(query.as_bytes()).any(|(_, value)| value.contains("_agent"));
    key.append_pair(path, if is_near_agent { agent } else { "" });
    // These two only determine when the query returns.
    let is_rendered = |name: &str| !matches!(name, "index" | "wait");
    key.extend_pairs(
        form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| is_rendered(name)),
    );
    key.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_index_the_wait_time_and_an_unused_agent_name_are_left_out_of_the_key() {
        let key = rendering_key("/v1/health/service/web?tag=a&index=5&wait=1s", "n1");
        assert_eq!(key, rendering_key("/v1/health/service/web?index=9&tag=a", "n2"));
        for other in
            ["web?tag=b", "web?tag=a&passing", "web?tag=a&pretty", "db?tag=a", "web?tag%3Da"]
        {
            assert_ne!(key, rendering_key(&format!("/v1/health/service/{other}"), "n1"), "{other}");
        }
        let near = "/v1/health/service/web?near=_agent";
        assert_ne!(rendering_key(near, "n1"), rendering_key(near, "n2"));
    }
}
