//! Generates load with 20 MB range reads through the etcd API.

use crate::load::plain::closed::Outcomes;
use crate::load::plan::Plan;
use crate::load::request::template::key;
use crate::load::request::workload::{distinct, put, range, value};
use crate::load::run::block_on;
use crate::load::worker::channel::Channel;
use crate::load::worker::clients::{Clients, Turn, Until};
use client::wire::RangeRequest;
use std::sync::atomic::{AtomicBool, Ordering};
use xtask::Result;

/// The first listed key number. It is higher than any key used by the measured client.
const FIRST: u64 = 1_000_000;
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 2048;

pub(super) fn fill(endpoint: &str) -> Result {
    let plan = Plan::from_args(&format!("put --endpoints {endpoint}"))?;
    let value = value(VALUE_BYTES, false);
    let write = async |turn: Turn<'_>| {
        turn.channel.put(&put(FIRST + turn.number, &distinct(&value, turn.number))).await?;
        Ok(())
    };
    block_on(async { Clients::connect(plan).await?.run(Until::Count(KEYS), write).await.map(drop) })
}

/// Runs two clients that repeatedly list all keys until `is_over` is set.
pub(super) fn flood(endpoint: &str, is_over: &AtomicBool) -> Result<Outcomes> {
    let request = RangeRequest { range_end: key(FIRST + KEYS).into(), ..range(FIRST, false) };
    let client = async || -> Result<u64> {
        let channel = Channel::dial(endpoint, None).await?;
        let mut served = 0;
        while !is_over.load(Ordering::Relaxed) {
            if channel.call(&request).await?.kvs.len() as u64 != KEYS {
                return Err("a list response is missing keys".into());
            }
            served += 1;
        }
        Ok(served)
    };
    let (first, second) = block_on(async { tokio::try_join!(client(), client()) })?;
    Ok(Outcomes { served: first + second, failed: 0 })
}
