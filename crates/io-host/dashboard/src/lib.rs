//! The I/O-free parts of the web dashboard.
//!
//! This crate contains the static files (`web/`), request routing and browser security checks
//! (`site`), the report that each member provides (`report`), and the cluster view built from those
//! reports (`view`). Both regular nodes and `trimaran dev` serve the dashboard. See
//! docs/design/apis.md and docs/reference/dashboard-api.md.

mod files;
pub mod report;
pub mod series;
pub mod site;
pub mod view;
