//! Consul's API on its state machine and its agents, without a node: from the bytes of a request to those of its reply.

mod acl;
mod agent;
mod autopilot;
mod bounds;
mod calls;
mod dns;
mod exchange;
mod filter;
mod link;
mod peer;
mod presence;
mod random;
mod rights;
mod site;

use site::{Condition, IDS, Site, json_of, text_of};
