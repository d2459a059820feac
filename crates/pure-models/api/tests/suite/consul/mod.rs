//! Tests the Consul API with its state machine and agents but without a node, from request bytes to
//! response bytes.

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
