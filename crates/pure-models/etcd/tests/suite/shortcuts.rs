//! Helpers for driving a state machine.

use bytes::Bytes;
use etcd::{Command, Data, KvError, Machine, OpResult, Query, RangeQuery, Response, Txn};
use model::contract::DataModel;
use model::machine::entry;
use model::{Envelope, RequestError};

pub(crate) fn encode(envelope: &Envelope, command: &Command) -> Bytes {
    entry::encode::<Data>(envelope, command)
}

pub(crate) trait Shortcuts {
    /// Applies the next entry as if a client were waiting for its response.
    fn run(&mut self, log_time: u64, body: &Bytes) -> Result<Response, RequestError>;

    fn range(&self, query: &RangeQuery) -> Response;

    fn read_txn(&self, txn: &Txn) -> Response;

    fn hash_at(&self, at: base::Revision) -> Result<u64, KvError>;
}

impl Shortcuts for Machine {
    fn run(&mut self, log_time: u64, body: &Bytes) -> Result<Response, RequestError> {
        self.apply(self.applied().next(), log_time, body, &|| true).unwrap().map(Option::unwrap)
    }

    fn range(&self, query: &RangeQuery) -> Response {
        self.query(&Query::Range(query.clone()))
    }

    fn read_txn(&self, txn: &Txn) -> Response {
        self.query(&Query::Txn(txn.clone()))
    }

    fn hash_at(&self, at: base::Revision) -> Result<u64, KvError> {
        let result = self.query(&Query::HashKv(Some(at))).result?;
        let OpResult::HashKv { hash, .. } = result else { panic!("{result:?}") };
        Ok(hash)
    }
}
