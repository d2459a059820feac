//! Measurement: latency histograms, CPU time and the report. Of its siblings it uses only `plan` and `error`.

pub(crate) mod cpu;
pub(crate) mod progress;
pub(crate) mod recorder;
pub(crate) mod report;
pub(crate) mod timing;
