//! Turns a packet into its response, for both transports.

use super::catalog::{Catalog, Lookup};
use super::message::{Answer, BadPacket, Query, Transport, is_truncated};
use super::records::Records;
use super::subject::Subject;
use crate::auth::dispatcher::Dispatcher;
use crate::config::{ConsulConfig, ConsulSettings};
use crate::metrics::DnsMetrics;
use simple_dns::RCODE;
use std::iter::once;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The time limit for an answer. Clients commonly wait for five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// What all of a node's DNS sockets share.
#[derive(Debug)]
pub(super) struct Resolver {
    pub(super) dispatcher: Dispatcher,
    catalog: Catalog,
    settings: ConsulSettings,
}

impl Resolver {
    pub(super) fn new(dispatcher: &Dispatcher, config: &ConsulConfig) -> Self {
        let catalog = Catalog::new(dispatcher, config.dns_token.clone().unwrap_or_default());
        Self { dispatcher: dispatcher.clone(), catalog, settings: config.settings.clone() }
    }

    pub(super) fn metrics(&self) -> &DnsMetrics {
        &self.dispatcher.metrics().counted.dns
    }

    /// The response to a packet, if it gets one.
    pub(super) async fn respond(
        &self,
        packet: &mut [u8],
        from: IpAddr,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let (code, response) = match Query::parse(packet, transport) {
            Ok(query) => {
                let answer = timeout(ANSWER_TIMEOUT, self.answer(&query, from)).await;
                let answer =
                    answer.unwrap_or(Err(RCODE::ServerFailure)).unwrap_or_else(Answer::from);
                (answer.code, query.respond(answer)?)
            }
            Err(BadPacket::Rejected(code, header)) => (code, header.into()),
            Err(BadPacket::Dropped(reason)) => {
                self.metrics().dropped(reason);
                return None;
            }
        };
        self.metrics().answered(name_of(code));
        if is_truncated(&response) {
            self.metrics().truncated("size");
        }
        Some(response)
    }

    async fn answer<'a>(&'a self, query: &'a Query<'a>, from: IpAddr) -> Result<Answer<'a>, RCODE> {
        if let Some(code) = query.refusal() {
            return Err(code);
        }
        let records = Records { query, settings: &self.settings };
        let look_up = |lookup| self.catalog.look_up(from, lookup);
        Ok(match Subject::of(&query.question.qname, &self.settings) {
            Subject::Apex => records.apex(&*look_up(Lookup::Instances("consul".into())).await?),
            Subject::Service { name, tag } => {
                records.service(&*look_up(Lookup::Instances(name)).await?, tag.as_deref())
            }
            Subject::Node(name) => {
                let response = look_up(Lookup::Node(name)).await?;
                let node = response.rows.first().and_then(|row| row.node());
                node.map_or_else(
                    || records.missing(),
                    |it| records.hosts(once(it.address.as_str())),
                )
            }
            Subject::Address(address) => records.addresses(once(address)),
            Subject::Reverse(address) => {
                records.reverse(self.catalog.node_at(from, address).await?.as_deref())
            }
            Subject::Missing => records.missing(),
            Subject::Unsupported => RCODE::NotImplemented.into(),
            // As from a Consul without recursors. A stub resolver then asks its next server.
            Subject::Foreign => RCODE::ServerFailure.into(),
        })
    }
}

const fn name_of(code: RCODE) -> &'static str {
    match code {
        RCODE::NoError => "NOERROR",
        RCODE::FormatError => "FORMERR",
        RCODE::NameError => "NXDOMAIN",
        RCODE::NotImplemented => "NOTIMP",
        RCODE::Refused => "REFUSED",
        RCODE::BADVERS => "BADVERS",
        _ => "SERVFAIL",
    }
}
