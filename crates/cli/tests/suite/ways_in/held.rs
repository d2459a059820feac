//! Tests calls that start before a change to the cluster and finish after it.

use super::attempts::zookeeper::operation;
use super::attempts::{Api, Attempt, Class};
use super::site::Site;
use super::sweep::{Entrance, Findings, Scope, secrets_in};
use super::way::Expected;
use super::wire::{BegunCall, Fallible, Reply, Visitor, is_rejection};
use crate::harness::TIMEOUT;
use crate::harness::zookeeper::string;
use bytes::Bytes;
use std::time::Duration;
use tokio::time::timeout;

/// The requests that are sent without their last byte.
const HALF_SENT: &[&str] = &["KV/Txn", "kv/txn", "UserAdd", "user/add", "Save", "PUT /v1/txn"];

/// A stream that has received its first response.
struct OpenStream {
    attempt: Attempt,
    request: h2::SendStream<Bytes>,
    response: h2::RecvStream,
}

struct HalfSent {
    attempt: Attempt,
    call: BegunCall,
}

/// The pending calls of one caller on one listener.
pub(super) struct HeldCalls {
    entrance: Entrance,
    /// Owns the connection, or the ZooKeeper session with a recursive watch.
    visitor: Visitor,
    streams: Vec<OpenStream>,
    half_sent: Vec<HalfSent>,
    blocking_query: Option<BegunCall>,
}

fn blocking_query(index: &str) -> Attempt {
    let line = format!("GET /v1/kv/?recurse&index={index}");
    Attempt::new(Api::Consul, Class::ConsulRead, &line, "")
}

impl HeldCalls {
    /// Starts calls on each entrance that will be forbidden once the cluster is closed.
    pub(super) async fn begin(site: &Site) -> Vec<Self> {
        let mut all = Vec::new();
        for entrance in Entrance::all(site) {
            let visitor = entrance.visitor();
            let mut held = Self {
                entrance,
                visitor,
                streams: Vec::new(),
                half_sent: Vec::new(),
                blocking_query: None,
            };
            held.begin_calls(site).await.expect("start calls");
            all.push(held);
        }
        all
    }

    async fn begin_calls(&mut self, site: &Site) -> Fallible<()> {
        for attempt in self.entrance.attempts(site) {
            if self.entrance.expects(site, Scope::Disturbed, &attempt) == Expected::Skipped {
                continue;
            }
            if attempt.mentions(HALF_SENT) {
                let mut call = self.visitor.begin(&attempt).await?;
                _ = call.request.send_data(attempt.body.slice(..attempt.body.len() - 1), false);
                self.half_sent.push(HalfSent { attempt, call });
            } else if attempt.is_endless() && attempt.class == Class::Keys {
                let BegunCall { mut request, response } = self.visitor.begin(&attempt).await?;
                _ = request.send_data(attempt.body.clone(), attempt.mentions(&["bserve"]));
                let mut response = response.await?.into_body();
                if let Some(Ok(first)) = response.data().await
                    && !is_rejection(&String::from_utf8_lossy(&first))
                {
                    self.streams.push(OpenStream { attempt, request, response });
                }
            }
        }
        let apis = &self.entrance.listener.apis;
        if apis.contains(&Api::Consul) && site.way.has_consul_acls() {
            let mut first = self.visitor.begin(&blocking_query("0")).await?;
            _ = first.request.send_data(Bytes::new(), true);
            if let Some(index) = first.response.await?.headers().get("x-consul-index") {
                let mut call = self.visitor.begin(&blocking_query(index.to_str()?)).await?;
                _ = call.request.send_data(Bytes::new(), true);
                self.blocking_query = Some(call);
            }
        }
        if apis.contains(&Api::ZooKeeper) {
            let watch = operation(Class::Harmless, "ADD_WATCH", &[&string("/"), &[0, 0, 0, 1]]);
            self.visitor.send(&watch).await;
        } else if apis.contains(&Api::Pages) {
            // A response to this call shows that the listener has received the earlier ones.
            let last = Attempt::new(Api::Pages, Class::Probe, "GET /version", "");
            self.visitor.send_http2(&last).await?;
        }
        Ok(())
    }

    pub(super) const fn has_streams(&self) -> bool {
        !self.streams.is_empty()
    }

    /// Finishes the calls. By now, the cluster has changed and the operator has written the
    /// secrets.
    pub(super) async fn finish(mut self, site: &Site, phase: &str, findings: &Findings) {
        let place = &self.entrance.place(&format!("held across {phase}"));
        for HalfSent { attempt, call } in self.half_sent {
            let reply = timeout(TIMEOUT, call.finish(&attempt, attempt.body.len() - 1)).await;
            let reply = reply.expect(place).unwrap_or_else(|why| Reply::failed(why.to_string()));
            let expected = self.entrance.expects(site, Scope::Disturbed, &attempt);
            findings.judge(place, &attempt, expected, &reply);
        }
        for OpenStream { attempt, mut request, mut response } in self.streams {
            if attempt.mentions(&["KeepAlive", "keepalive"]) {
                _ = request.send_data(attempt.body.clone(), false);
            }
            let next = timeout(TIMEOUT, response.data()).await;
            let next = next.unwrap_or_else(|_| panic!("{place}: {} stays open", attempt.line));
            let next = next.and_then(Result::ok).unwrap_or_default();
            let text = String::from_utf8_lossy(&next);
            let has_ended =
                next.is_empty() || is_rejection(&text) || text.starts_with(r#"{"error""#);
            if !has_ended || !secrets_in(&text).is_empty() {
                findings.add(format!("{} goes on: {next:?}", attempt.line), place);
            }
        }
        // The query may keep blocking, because nothing that its caller can see has changed.
        let query = blocking_query("");
        if let Some(call) = self.blocking_query
            && let Ok(Ok(reply)) = timeout(Duration::from_millis(500), call.finish(&query, 0)).await
        {
            findings.judge(place, &query, Expected::NoSecret, &reply);
        }
        if self.entrance.listener.apis.contains(&Api::ZooKeeper) {
            let sync = operation(Class::Harmless, "SYNC", &[&string("/")]);
            findings.judge(place, &sync, Expected::NoSecret, &self.visitor.send(&sync).await);
        }
    }
}
