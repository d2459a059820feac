//! Formats responses and reports in the five output formats. Performs no I/O. Uses `args` and
//! `failure`.

mod doctor;
pub(crate) mod etcdctl;
mod events;
mod format;
mod keyspace;
mod object;
pub(crate) mod revert;
pub(crate) mod served;
pub(crate) mod services;
pub(crate) mod status;
mod table;

use client::Served;
use client::wire::{DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, WatchResponse};
pub(crate) use doctor::report;
pub(crate) use etcdctl::cluster::{
    EndpointHash, EndpointHealth, EndpointStatus, alarms, hashes, health, members, statuses,
};
pub(crate) use etcdctl::fields::quoted;
pub(crate) use etcdctl::member::{added, changed};
pub(crate) use etcdctl::snapshot::{restored, status as snapshot_status};
use etcdctl::{fields, json, simple, txn};
pub(crate) use events::{MemberEvent, events};
pub(crate) use format::{Format, Lines, Printer};
pub(crate) use keyspace::{busiest, deletions, keyspaces, partition, shards, survivors};
use prost::Message;
pub(crate) use status::{cluster_health, headline, member_list};
pub(crate) use table::as_consul;

impl Printer {
    pub(crate) fn put(self, response: &PutResponse) -> Vec<u8> {
        match self.format {
            Lines::Simple => simple::put(response, self.hex),
            Lines::Json => json::put(response).line(),
            Lines::Fields => fields::put(response, self.hex),
            Lines::Protobuf => response.encode_to_vec(),
        }
    }

    /// Formats a range response. The simple format omits `served`; see [`served::note`].
    pub(crate) fn range(
        self,
        response: &RangeResponse,
        served: Option<&Served>,
        value_only: bool,
    ) -> Vec<u8> {
        match self.format {
            Lines::Simple => simple::range(response, self.hex, value_only),
            Lines::Json => served::json(json::range(response), served).line(),
            Lines::Fields => served::fields(fields::range(response, self.hex), served),
            Lines::Protobuf => response.encode_to_vec(),
        }
    }

    pub(crate) fn delete(self, response: &DeleteRangeResponse) -> Vec<u8> {
        match self.format {
            Lines::Simple => simple::delete(response, self.hex),
            Lines::Json => json::delete(response).line(),
            Lines::Fields => fields::delete(response, self.hex),
            Lines::Protobuf => response.encode_to_vec(),
        }
    }

    pub(crate) fn txn(self, response: &TxnResponse, served: Option<&Served>) -> Vec<u8> {
        match self.format {
            Lines::Simple => txn::simple(response, self.hex),
            Lines::Json => served::json(txn::json(response), served).line(),
            Lines::Fields => served::fields(txn::fields(response, self.hex), served),
            Lines::Protobuf => response.encode_to_vec(),
        }
    }

    pub(crate) fn watch(self, response: &WatchResponse) -> Vec<u8> {
        match self.format {
            Lines::Simple => simple::watch(response, self.hex),
            Lines::Json => json::watch(response).line(),
            Lines::Fields => fields::watch(response, self.hex),
            // Clear the watch ID, which is only meaningful within the stream.
            Lines::Protobuf => WatchResponse { watch_id: 0, ..response.clone() }.encode_to_vec(),
        }
    }
}
