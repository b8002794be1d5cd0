//! [`CompileRequest`]: what the broker tells the process that compiles a component for it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::runtime::engine::Form;

/// Largest order, in bytes.
pub(crate) const ORDER_BYTES_MAX: usize = 64 << 10;

/// The first thing on the standard input of that process: four bytes of length (little-endian),
/// then this as JSON. Behind it come eight bytes of length and the component. The input stays open:
/// its end means that the broker is gone.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CompileRequest {
    /// For which engine.
    pub(crate) form: Form,
    /// Where to write the compiled component; there is no such file yet.
    pub(crate) output: PathBuf,
    /// Largest compiled component, in bytes.
    pub(crate) output_bytes_max: u64,
    /// Memory that compiling may take, beside what the process has at its start.
    pub(crate) memory_bytes_max: u64,
    /// Processor time that compiling may take.
    pub(crate) seconds_max: u64,
}

/// The exit codes of that process.
pub(crate) mod code {
    /// The compiled component is written.
    pub(crate) const DONE: u8 = 0;
    /// The component cannot be compiled; the sentence on standard error says why.
    pub(crate) const INVALID: u8 = 1;
    /// The process could not do its work; the sentence on standard error says why.
    pub(crate) const FAILED: u8 = 2;
}
