//! [`CompilerProcess`]: runs each compilation in a child process.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{Mutex, MutexGuard};

use crate::compile::cgroup::Cgroup;
use crate::compile::functions::FunctionFile;
use crate::compile::request::{CompileRequest, code};
use crate::limits::Limits;
use crate::runtime::engine::EngineLayout;

/// Longest error message that is read from the process, in bytes.
const MESSAGE_BYTES_MAX: u64 = 4096;

/// Memory of the cgroup that no compiler gets, in bytes: the broker keeps serving meanwhile.
const CGROUP_RESERVE_BYTES: u64 = 128 << 20;

/// The least memory with which a compiler is started, in bytes.
const COMPILER_BYTES_MIN: u64 = 16 << 20;

/// Wall-clock time after which a compiler is killed, even if it has processor time left.
const ELAPSED_MAX: Duration = Duration::from_secs(3600);

/// Shortest interval between two readings of a compiler's processor time.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most threads of a compiler. Each needs memory for the function that it compiles.
const THREADS_MAX: usize = 8;

/// The compiler settings of this node.
#[derive(Clone, Debug)]
pub struct Compilation {
    /// A program that calls [`crate::compile_plugin`] and exits with the returned code.
    pub program: PathBuf,
    /// The arguments that make the program do so.
    pub arguments: Vec<String>,
    /// The folder for compiled components. The host creates it, and owns all of its contents.
    pub folder: PathBuf,
    /// A folder in which the brokers of one user share compiled components.
    pub shared_folder: Option<PathBuf>,
    /// The components that are read from and written to `shared_folder`.
    pub sharing: Sharing,
    /// The number of cores that a compilation may use while they are idle.
    pub cores: usize,
}

/// The components that a broker shares with the other brokers of its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Only those that are part of the binary. Uploads stay in the data directory.
    Shipped,
    /// All, and their function caches. This is for temporary brokers, which test the user's own.
    All,
}

/// Why nothing was compiled.
#[derive(Debug)]
pub(crate) enum ProcessError {
    /// The component is invalid or takes too much memory.
    Invalid(String),
    /// Its processor time is used up.
    TimedOut,
    /// The process failed, through no fault of the component.
    Failed(String),
}

/// The exit status and error output of a compiler.
struct Ended {
    status: ExitStatus,
    message: String,
}

impl Ended {
    /// Rust prints this text when an allocation fails, and then aborts.
    fn lacked_memory(&self) -> bool {
        self.status.code().is_none() && self.message.contains("memory allocation of")
    }
}

/// The program, engine settings and limits of compiler processes.
pub(crate) struct CompilerProcess {
    program: PathBuf,
    arguments: Vec<String>,
    form: EngineLayout,
    threads: usize,
    memory_bytes_max: u64,
    artifact_bytes_max: u64,
    cgroup: Option<Cgroup>,
    /// Held during a compilation while the cgroup has no memory for two of them.
    only_compiler: Mutex<()>,
}

impl CompilerProcess {
    /// Sets up processes that compile for an engine of this form.
    pub(crate) fn new(compilation: &Compilation, form: EngineLayout, limits: &Limits) -> Self {
        Self {
            program: compilation.program.clone(),
            arguments: compilation.arguments.clone(),
            form,
            threads: compilation.cores.clamp(1, THREADS_MAX),
            memory_bytes_max: limits.compile_memory_bytes_max,
            artifact_bytes_max: limits.artifact_bytes_max,
            cgroup: Cgroup::own(),
            only_compiler: Mutex::new(()),
        }
    }

    /// The memory that the next compilation may take. At the limit of a container the kernel may
    /// kill all of its processes, so compilers must stay below that limit together.
    async fn memory_budget(&self) -> (u64, Option<MutexGuard<'_, ()>>) {
        let spare = || {
            let available = self.cgroup.as_ref().and_then(Cgroup::available_bytes);
            available.map_or(u64::MAX, |bytes| bytes.saturating_sub(CGROUP_RESERVE_BYTES))
        };
        if spare() / 2 >= self.memory_bytes_max {
            return (self.memory_bytes_max, None);
        }
        let turn = self.only_compiler.lock().await;
        (spare().min(self.memory_bytes_max), Some(turn))
    }

    /// The error of a compilation that needs more than `budget` bytes.
    fn out_of_memory(&self, budget: u64) -> ProcessError {
        let mib = budget >> 20;
        if budget < self.memory_bytes_max {
            // Not the component's fault: another attempt may have more memory.
            return ProcessError::Failed(format!(
                "compiling it takes more than the {mib} MiB of memory that the broker's container \
                 (cgroup) can spare: raise its memory limit"
            ));
        }
        ProcessError::Invalid(format!(
            "compiling it takes more than {mib} MiB of memory: split its large functions, or \
             optimise it"
        ))
    }

    /// Compiles `component` into the file `output`. The limit `time` is processor time, so that a
    /// busy machine does not fail a valid component. The process does not outlive this call.
    ///
    /// # Errors
    /// [`ProcessError`]; a partial file may remain.
    pub(crate) async fn compile(
        &self,
        component: &[u8],
        output: &Path,
        time: Duration,
        functions: Option<FunctionFile>,
    ) -> Result<(), ProcessError> {
        let (budget, _turn) = self.memory_budget().await;
        if budget < COMPILER_BYTES_MIN {
            return Err(self.out_of_memory(budget));
        }
        let mut request = CompileRequest {
            form: self.form.clone(),
            output: output.to_owned(),
            output_bytes_max: self.artifact_bytes_max,
            memory_bytes_max: budget,
            seconds_max: time.as_secs().max(1),
            threads: self.threads,
            functions,
        };

        // Threads and cached functions take memory. A component's validity must depend on neither.
        let mut ended = self.attempt(&request, component, time).await?;
        if ended.lacked_memory() && (request.threads > 1 || request.functions.is_some()) {
            request.threads = 1;
            request.functions = None;
            ended = self.attempt(&request, component, time).await?;
        }
        self.judge(ended, budget)
    }

    /// Runs one process to its end.
    async fn attempt(
        &self,
        request: &CompileRequest,
        component: &[u8],
        time: Duration,
    ) -> Result<Ended, ProcessError> {
        // An earlier attempt may have written its output before it failed.
        let _ = tokio::fs::remove_file(&request.output).await;

        let mut child = self.spawn()?;
        let id = child.id();
        let ended = tokio::select! {
            ended = run(&mut child, request, component) => Ok(ended),
            () = has_computed(id, time) => Err(ProcessError::TimedOut),
            () = tokio::time::sleep(ELAPSED_MAX) => Err(ProcessError::Failed(
                "the compiler got too little processor time: is the machine overloaded?".into(),
            )),
        };
        match ended {
            Ok(Ok((status, message))) => Ok(Ended { status, message }),
            Ok(Err(error)) => Err(ProcessError::Failed(format!("compiler error: {error}"))),
            Err(error) => {
                // Dropping would kill it too, but this waits until its memory is free.
                let _ = child.kill().await;
                Err(error)
            }
        }
    }

    fn spawn(&self) -> Result<Child, ProcessError> {
        Command::new(&self.program)
            .args(&self.arguments)
            .env_clear()
            // mimalloc would commit a gigabyte at startup, which counts towards the memory limit
            // even if it is unused.
            .env("MIMALLOC_ARENA_EAGER_COMMIT", "0")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| ProcessError::Failed(format!("failed to start the compiler: {error}")))
    }

    fn judge(&self, ended: Ended, budget: u64) -> Result<(), ProcessError> {
        if ended.lacked_memory() {
            return Err(self.out_of_memory(budget));
        }

        let Ended { status, message } = ended;
        if status.code() == Some(code::DONE.into()) {
            return Ok(());
        }
        if status.code() == Some(code::INVALID.into()) {
            return Err(ProcessError::Invalid(message));
        }
        if status.code().is_some() {
            return Err(ProcessError::Failed(format!("compiler error: {message}")));
        }
        match status.signal() {
            Some(signal) if signal == rustix::process::Signal::XCPU.as_raw() => {
                Err(ProcessError::TimedOut)
            }
            Some(signal) if signal == rustix::process::Signal::KILL.as_raw() => {
                Err(ProcessError::Failed(
                    "the compiler was killed: is the machine out of memory?".into(),
                ))
            }
            _ => Err(ProcessError::Invalid(format!(
                "the compiler failed ({status})"
            ))),
        }
    }
}

/// Resolves when the process has used `time` of processor time.
async fn has_computed(id: Option<u32>, time: Duration) {
    let mut left = time;
    while !left.is_zero() {
        tokio::time::sleep(left.max(POLL_INTERVAL)).await;
        // Where it cannot be read, the process's own limit ends it.
        left = time.saturating_sub(id.and_then(processor_time).unwrap_or_default());
    }
}

fn processor_time(id: u32) -> Option<Duration> {
    Some(millrace_platform::usage(id)?.cpu_time)
}

/// Sends the request, and waits for the process. Returns its exit status and error output.
async fn run(
    child: &mut Child,
    request: &CompileRequest,
    component: &[u8],
) -> std::io::Result<(ExitStatus, String)> {
    let mut input = child.stdin.take().expect("it was asked for");
    let mut errors = child.stderr.take().expect("it was asked for");
    let mut message = Vec::new();
    let read = async {
        let mut first = (&mut errors).take(MESSAGE_BYTES_MAX);
        first.read_to_end(&mut message).await?;
        tokio::io::copy(&mut errors, &mut tokio::io::sink()).await
    };
    // A write error is ignored: if the process ended early, its exit status says why.
    let (_, read) = tokio::join!(send(&mut input, request, component), read);
    read?;
    let status = child.wait().await?;
    // Closed only now, since the process exits at the end of its input.
    drop(input);
    Ok((status, String::from_utf8_lossy(&message).into_owned()))
}

async fn send(
    input: &mut ChildStdin,
    request: &CompileRequest,
    component: &[u8],
) -> std::io::Result<()> {
    let request = serde_json::to_vec(request)?;
    let length = u32::try_from(request.len()).map_err(std::io::Error::other)?;
    input.write_all(&length.to_le_bytes()).await?;
    input.write_all(&request).await?;
    let length = component.len() as u64;
    input.write_all(&length.to_le_bytes()).await?;
    input.write_all(component).await?;
    input.flush().await
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn compilers_share_what_the_cgroup_has_left() {
        let top = tempfile::tempdir().unwrap();
        let compilation = Compilation {
            program: top.path().join("no compiler"),
            arguments: Vec::new(),
            folder: top.path().to_owned(),
            shared_folder: None,
            sharing: Sharing::Shipped,
            cores: 1,
        };
        let form = serde_json::from_str("{}").unwrap();
        let mut process = CompilerProcess::new(&compilation, form, &Limits::default());
        let mounts = format!("1 0 0:1 / {} rw - cgroup2 none rw", top.path().display());
        process.cgroup = Cgroup::find("0::/", &mounts);
        let set = |file: &str, mib: u64| {
            fs::write(top.path().join(file), (mib << 20).to_string()).unwrap();
        };
        set("memory.current", 200);
        for (limit, budget, is_alone) in
            [(4096, 1024, false), (2048, 1024, true), (1024, 696, true)]
        {
            set("memory.max", limit);
            let (bytes, turn) = process.memory_budget().await;
            assert_eq!((bytes >> 20, turn.is_some()), (budget, is_alone));
        }
        set("memory.max", 300);
        let output = top.path().join("compiled");
        let time = Duration::from_secs(60);
        let refused = process.compile(b"", &output, time, None).await;
        let Err(ProcessError::Failed(why)) = refused else {
            panic!("the component is not to blame: {refused:?}");
        };
        assert!(why.contains("raise its memory limit"), "{why}");
    }
}
