//! The `millrace` binary: the broker (`serve`, `check`, `cert`), the commands that speak HTTP to
//! one (`millrace_cli`), and the load generator (`millrace_bench`).
//!
//! It has no broker logic. The state machine, storage, consensus and HTTP are in their own crates,
//! which this one starts and stops.

#[cfg(test)]
mod allocations;
mod backup;
mod cert;
mod check;
mod code;
mod command;
mod config;
mod console;
mod files;
mod output;
mod permissions;
mod runtime;
mod secret;
mod serve;
mod test_host;

use std::process::ExitCode;

/// mimalloc instead of the system's allocator: the broker allocates and frees many small buffers on
/// different threads, where glibc's arenas contend and fragment.
#[cfg(not(test))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    command::run()
}
