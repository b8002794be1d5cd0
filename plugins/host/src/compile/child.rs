//! The process that compiles one component: [`compile_plugin`].
//!
//! An untrusted component can make compilation take gigabytes without ever being run. A separate
//! process has a memory limit that the kernel enforces, can be killed, and leaves nothing behind in
//! the broker.

use std::fs::OpenOptions;
use std::io::{self, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::{Arc, mpsc};

use rustix::process::{Resource, Rlimit, getrlimit, nice, setrlimit};

use crate::compile::functions::FunctionCache;
use crate::compile::request::{CompileRequest, REQUEST_BYTES_MAX, code};
use crate::runtime::engine;

/// Gives the compiler a quarter of a core that a busy thread also wants. At the lowest priority it
/// would get a seventieth, while requests wait for it.
const NICENESS: i32 = 5;

/// The factor by which a step of niceness reduces a thread's share of a busy core.
const NICENESS_FACTOR: f64 = 1.25;

/// The usual stack of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Reads a compile request and a component from standard input, compiles the component, and returns
/// the exit code. It is internal: only the host starts `millrace compile-plugin` (see
/// [`crate::Compilation`]).
#[must_use]
pub fn compile_plugin() -> u8 {
    match work() {
        Ok(Ok(())) => code::DONE,
        Ok(Err(why)) => report(code::INVALID, &why),
        Err(error) => report(code::FAILED, &error.to_string()),
    }
}

fn report(code: u8, why: &str) -> u8 {
    // If this fails, the reader is gone.
    let _ = io::stderr().write_all(why.as_bytes());
    code
}

/// The inner error says what is wrong with the component, the outer one with this process.
fn work() -> io::Result<Result<(), String>> {
    let request = read_request()?;
    let (has_component, wait) = mpsc::channel();

    // The threads' stacks are allocated before memory is limited, so that only compiling can hit
    // the limit.
    std::thread::Builder::new().spawn(move || end_with_the_broker(&wait))?;
    start_threads(request.threads)?;
    set_resource_limits(&request)?;

    let component = component()?;
    has_component.send(()).map_err(io::Error::other)?;

    let functions = request.functions.map(FunctionCache::open).map(Arc::new);
    let engine = engine::compiling(&request.form, functions.clone().map(|cache| cache as _))
        .map_err(|error| io::Error::other(format!("{error:#}")))?;
    let compiled = match engine.precompile_component(&component) {
        Ok(compiled) => compiled,
        Err(error) => return Ok(Err(format!("not a valid component: {error:#}"))),
    };
    if compiled.len() as u64 > request.output_bytes_max {
        return Ok(Err(format!(
            "the compiled component is larger than {} MiB",
            request.output_bytes_max >> 20
        )));
    }

    let mut output = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&request.output)?;
    output.write_all(&compiled)?;

    if let Some(functions) = functions {
        // Without the file, the next compilation only takes longer.
        let _ = functions.save();
    }
    Ok(Ok(()))
}

fn read_request() -> io::Result<CompileRequest> {
    let mut length = [0; 4];
    io::stdin().read_exact(&mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > REQUEST_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut request = vec![0; length];
    io::stdin().read_exact(&mut request)?;
    serde_json::from_slice(&request).map_err(io::Error::other)
}

fn component() -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    io::stdin().read_exact(&mut length)?;
    let length = u64::from_le_bytes(length);
    let mut component = Vec::new();
    io::stdin().take(length).read_to_end(&mut component)?;
    if component.len() as u64 == length {
        Ok(component)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Exits when the broker is gone. Nothing follows the component on standard input, so a read
/// returns only then.
fn end_with_the_broker(has_component: &mpsc::Receiver<()>) {
    if has_component.recv().is_err() {
        return;
    }
    let _ = io::stdin().read(&mut [0]);
    std::process::exit(code::FAILED.into());
}

/// Starts the compiler's threads. They use idle cores fully, but together take about as much from a
/// busy broker as one thread at [`NICENESS`] would.
fn start_threads(threads: usize) -> io::Result<()> {
    let further_steps = (threads as f64).log(NICENESS_FACTOR).round() as i32;
    nice(NICENESS + further_steps)?;

    let pool = rayon_core::ThreadPoolBuilder::new()
        .num_threads(threads)
        .stack_size(STACK_BYTES);
    pool.build_global().map_err(io::Error::other)
}

/// Sets hard resource limits for this process.
fn set_resource_limits(request: &CompileRequest) -> io::Result<()> {
    let no_dumps = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    setrlimit(Resource::Core, no_dumps)?;

    // The soft limit sends SIGXCPU. The hard one sends SIGKILL, which looks like a lack of memory.
    // A process cannot raise a hard limit that it has inherited.
    let inherited = getrlimit(Resource::Cpu).maximum.unwrap_or(u64::MAX);
    let hard_limit = inherited.min(request.seconds_max + 1);
    let seconds = Rlimit {
        current: Some(hard_limit.saturating_sub(1)),
        maximum: Some(hard_limit),
    };
    setrlimit(Resource::Cpu, seconds)?;
    millrace_platform::limit_memory(request.memory_bytes_max)
}
