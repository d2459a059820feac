//! The ZooKeeper 3.9 client protocol. [`Connection`] turns frames into commands and queries, and
//! turns their responses back into frames. The `node` crate keeps them in order.

mod auth;
mod connection;
mod ensemble;
mod reply;
mod request;
mod settings;
mod survey;
mod wire;
mod words;

pub use auth::name_of as scheme_name;
pub use connection::{ClientReply, Connection, Disconnect, Login, Peer, Proof, Step};
pub use ensemble::{
    RECONFIG_WAIT_MAX, client_address, config_text, parse_server, server_line, wanted_line,
};
pub use settings::{Settings, WORDS};
pub use survey::survey;
pub use words::{
    ClientReport, ClientStats, Figure, Followers, KeyspaceReport, Report, Traffic,
    is_restricted_word, respond_to_word, word_in,
};

#[cfg(test)]
mod tests;
