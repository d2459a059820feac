//! The dashboard without its I/O: the page's files in `web/`, the rules for requests from browsers (`site`), what each member
//! reports (`report`), and the view of the cluster that is made from those reports (`view`).
//!
//! A node and `trimaran dev` serve it. See docs/decisions/0060-dashboard.md and docs/reference/dashboard-api.md.

mod files;
pub mod report;
pub mod series;
pub mod site;
pub mod view;
