//! Collects latency histograms and CPU time, and formats the report. This module may use `plan` and
//! `error`.

pub(crate) mod cpu;
pub(crate) mod progress;
pub(crate) mod recorder;
pub(crate) mod report;
pub(crate) mod timing;
