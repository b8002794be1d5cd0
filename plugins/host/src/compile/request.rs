//! [`CompileRequest`]: the broker's request to the compiler process.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::compile::functions::FunctionFile;
use crate::runtime::engine::EngineLayout;

/// Largest request, in bytes.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The process reads from standard input a four-byte length (little-endian), this request as JSON,
/// an eight-byte length, and the component. The input stays open: its end means that the broker is
/// gone.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CompileRequest {
    /// The settings of the target engine.
    pub(crate) form: EngineLayout,
    /// The path of the output file, which must not exist yet.
    pub(crate) output: PathBuf,
    /// Largest compiled component, in bytes.
    pub(crate) output_bytes_max: u64,
    /// Memory that compiling may take, in addition to what the process has at startup.
    pub(crate) memory_bytes_max: u64,
    /// Processor time that compiling may take.
    pub(crate) seconds_max: u64,
    /// The number of threads that compile, at least 1.
    pub(crate) threads: usize,
    /// The cache of single functions, if one is used.
    pub(crate) functions: Option<FunctionFile>,
}

/// The exit codes of the compiler process.
pub(crate) mod code {
    /// The compiled component is written.
    pub(crate) const DONE: u8 = 0;
    /// The component cannot be compiled. The reason is on standard error.
    pub(crate) const INVALID: u8 = 1;
    /// The process failed. The reason is on standard error.
    pub(crate) const FAILED: u8 = 2;
}
