//! Compiles components to machine code, either in this process or in a resource-limited child
//! process.
//!
//! The machine code is called an *artefact*. The child reads the component from stdin, and writes
//! the artefact to stdout. If the component is invalid, it writes why to stderr and exits with 1.
//! If it can't start its threads, it exits with 75.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use outboxd_base::platform;
use outboxd_core::machine::{Budget, Shortage};
use outboxd_core::safe_text;
use outboxd_files::COMPONENT_BYTES_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use wasmtime::Engine;

use super::component::error_chain;
use super::config::strict_config;
use super::proposals::unsupported;
use super::segments::without_empty_segments;
use super::watchdog::{Exceeded, KillOnDrop, watch};
use crate::rejection::Rejection;

/// The internal subcommand that runs the compiler: `outboxd compile-plugin MEMORY CPU THREADS`.
const SUBCOMMAND: &str = "compile-plugin";
/// The largest artefact that is read from the child. Bytes.
const ARTEFACT_BYTES_MAX: u64 = 1 << 30;
/// How much of the child's stderr is read, and how much of that is shown in an error. Bytes.
const STDERR_BYTES_MAX: u64 = 64 << 10;
const DIAGNOSTICS_BYTES_MAX: usize = 1 << 10;
/// The child's exit code for a temporary failure, as in `sysexits.h`.
const EXIT_TRANSIENT: u8 = 75;

/// Where plugins are compiled.
#[derive(Clone, Debug, Default)]
pub enum Compiler {
    /// In this process, for tests and one-off commands. A malicious component can exhaust the
    /// process.
    #[default]
    InProcess,
    /// In a child process with resource limits, so that a malicious component can only kill the
    /// child.
    Child(ChildCompiler),
}

/// A compiler process. It runs without the relay's configuration, secrets or environment.
#[derive(Clone, Debug)]
pub struct ChildCompiler {
    /// A program whose `main` begins with [`child_main`].
    pub program: PathBuf,
    /// The address space limit, on Linux. A Python plugin needs about 2 GiB. Bytes, default 4 GiB.
    pub memory: u64,
    /// The CPU time limit across all threads. Default 120 s.
    pub cpu: Duration,
    /// The wall-clock limit, which is generous because the cores may be busy. Default 10 min.
    pub wall: Duration,
}

impl Compiler {
    /// Returns a compiler that runs the current executable.
    pub fn child_of_this_program() -> io::Result<Compiler> {
        Ok(Compiler::Child(ChildCompiler::new(std::env::current_exe()?)))
    }

    /// Compiles a component to a native artefact.
    pub(crate) fn compile(
        &self,
        engine: &Engine,
        bytes: &[u8],
        budget: &Budget,
    ) -> Result<Vec<u8>, Rejection> {
        match self {
            Compiler::InProcess => compile(engine, bytes, budget.compiler_threads),
            Compiler::Child(child) => child.compile(bytes, budget),
        }
    }
}

impl ChildCompiler {
    /// Returns a compiler that runs `program` with the default limits.
    pub fn new(program: PathBuf) -> Self {
        ChildCompiler {
            program,
            memory: 4 << 30,
            cpu: Duration::from_secs(120),
            wall: Duration::from_secs(600),
        }
    }

    fn compile(&self, bytes: &[u8], budget: &Budget) -> Result<Vec<u8>, Rejection> {
        let left_before = platform::memory_left().unwrap_or(0);
        let margin = budget.memory.margin;
        let mut ended = self.run(bytes, budget.compiler_threads, margin);
        if matches!(ended, Ok(Ended::Stopped(Exceeded::Memory))) && budget.compiler_threads > 1 {
            // One thread needs less.
            ended = self.run(bytes, 1, margin);
        }
        let why = match ended {
            Ok(Ended::Exited { status, artefact, .. })
                if status.success() && !artefact.is_empty() =>
            {
                return Ok(artefact);
            }
            Ok(Ended::Exited { status, diagnostics, .. }) => match status.code() {
                Some(1) if !diagnostics.is_empty() => {
                    return Err(Rejection::Permanent(diagnostics));
                }
                Some(code) if code == i32::from(EXIT_TRANSIENT) => diagnostics,
                _ => {
                    let exit = self.describe_exit(status, &diagnostics);
                    format!("it exceeds the compiler's limits: {exit}")
                }
            },
            Ok(Ended::Stopped(Exceeded::Time)) => {
                format!("it cannot be compiled within {} s", self.wall.as_secs())
            }
            Ok(Ended::Stopped(Exceeded::Memory)) => format!(
                "compiling it needs more than the {} MiB of memory that were left of the relay's {} MiB; {}",
                left_before.saturating_sub(margin) >> 20,
                budget.memory.limit >> 20,
                Shortage::Memory.advice()
            ),
            Err(error) => match Shortage::of_start(&error) {
                Some(shortage) => format!("cannot start the compiler: {}", shortage.describe()),
                None => format!("cannot start the compiler {:?}: {error}", self.program),
            },
        };
        Err(Rejection::Transient(why))
    }

    /// Runs the child once. It must leave `margin` bytes of memory.
    fn run(&self, bytes: &[u8], threads: usize, margin: u64) -> io::Result<Ended> {
        let mut child = self.spawn(threads)?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let stderr = child.stderr.take();
        // Each pipe gets a thread, so that the child never blocks on a full one.
        thread::scope(|scope| {
            // The threads end only once the child has, so kill it on every way out.
            let mut child = KillOnDrop(child);
            // A write error means that the child exited early, which its exit status explains.
            let write = move || stdin.map(|mut stdin| stdin.write_all(bytes));
            thread::Builder::new().spawn_scoped(scope, write)?;
            let artefact = thread::Builder::new()
                .spawn_scoped(scope, move || read_up_to(stdout, ARTEFACT_BYTES_MAX))?;
            let diagnostics = thread::Builder::new()
                .spawn_scoped(scope, move || read_up_to(stderr, STDERR_BYTES_MAX))?;
            let watched =
                platform::with_child(child.0.id(), || watch(&mut child.0, self.wall, margin));
            let status = match watched? {
                Ok(status) => status,
                Err(stopped) => return Ok(Ended::Stopped(stopped)),
            };
            let diagnostics = diagnostics.join().unwrap_or_default();
            let diagnostics =
                safe_text(String::from_utf8_lossy(&diagnostics).trim(), DIAGNOSTICS_BYTES_MAX);
            Ok(Ended::Exited { status, artefact: artefact.join().unwrap_or_default(), diagnostics })
        })
    }

    fn spawn(&self, threads: usize) -> io::Result<Child> {
        Command::new(&self.program)
            .arg(SUBCOMMAND)
            .args([self.memory, self.cpu.as_secs().max(1), threads as u64].map(|n| n.to_string()))
            .env_clear()
            // jemalloc then returns freed pages at once, which lowers the peak by a fifth.
            .env("_RJEM_MALLOC_CONF", "dirty_decay_ms:0")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
    }

    fn describe_exit(&self, status: ExitStatus, diagnostics: &str) -> String {
        use std::os::unix::process::ExitStatusExt;
        const SIGXCPU: i32 = 24;
        const SIGKILL: i32 = 9;
        let limits =
            format!("{} MiB of memory and {} s of CPU time", self.memory >> 20, self.cpu.as_secs());
        match status.signal() {
            Some(SIGXCPU | SIGKILL) => {
                format!(
                    "it took more than {} s of CPU time, or the machine ran out of memory",
                    self.cpu.as_secs()
                )
            }
            // A failed allocation or a stack overflow aborts the process.
            Some(signal) => {
                format!("the compiler was killed by signal {signal}; its limits are {limits}")
            }
            None => {
                format!(
                    "the compiler exited with {status} ({})",
                    diagnostics.lines().next().unwrap_or("no output")
                )
            }
        }
    }
}

/// How the child has ended.
enum Ended {
    Exited { status: ExitStatus, artefact: Vec<u8>, diagnostics: String },
    Stopped(Exceeded),
}

/// Compiles, and turns a compiler panic into an error, since the input is untrusted.
fn compile(engine: &Engine, bytes: &[u8], threads: usize) -> Result<Vec<u8>, Rejection> {
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().map_err(|_| {
        Rejection::Transient(format!(
            "cannot start the compiler: {}",
            Shortage::Processes.describe()
        ))
    })?;
    let compile = || pool.install(|| engine.precompile_component(&without_empty_segments(bytes)));
    let compiled = std::panic::catch_unwind(std::panic::AssertUnwindSafe(compile));
    match compiled {
        Ok(Ok(artefact)) => Ok(artefact),
        Ok(Err(error)) => {
            // If it needs a WebAssembly proposal that is turned off, naming that helps the most.
            let why = unsupported(bytes).unwrap_or_else(|| error_chain(&error));
            Err(format!("it cannot be compiled: {why}").into())
        }
        Err(_) => Err(String::from("the compiler panicked on it, please report it").into()),
    }
}

fn read_up_to(from: Option<impl Read>, bytes_max: u64) -> Vec<u8> {
    let mut bytes = vec![];
    if let Some(from) = from {
        // On a read error, keep the bytes so far. The exit status explains the failure.
        from.take(bytes_max).read_to_end(&mut bytes).ok();
    }
    bytes
}

/// Runs this process as the compiler if its arguments ask for that, and otherwise returns `None`.
/// Call it first in `main`.
pub fn child_main() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let number = |arg: Option<OsString>| arg.and_then(|arg| arg.to_str()?.parse::<u64>().ok());
    let [memory, cpu, threads] = [(); 3].map(|()| number(args.next()));
    let compiled = match (memory, cpu, threads) {
        (Some(memory), Some(cpu), Some(threads)) => apply_limits(memory, cpu)
            .map_err(|error| error.to_string().into())
            .and_then(|()| compile_stdin(threads.max(1) as usize)),
        _ => Err(format!(
            "usage: {SUBCOMMAND} MEMORY_BYTES CPU_SECONDS THREADS < COMPONENT > ARTEFACT"
        )
        .into()),
    };
    let Err(rejection) = compiled else { return Some(ExitCode::SUCCESS) };
    let code = if matches!(rejection, Rejection::Transient(_)) { EXIT_TRANSIENT } else { 1 };
    // This process has no logger.
    writeln!(io::stderr(), "{}", String::from(rejection)).ok();
    Some(code.into())
}

/// Applies the resource limits. Call it before reading any input.
fn apply_limits(memory: u64, cpu: u64) -> io::Result<()> {
    let limit = |resource, max: u64| {
        let max = Some(max.min(getrlimit(resource).maximum.unwrap_or(u64::MAX)));
        setrlimit(resource, Rlimit { current: max, maximum: max })
    };
    platform::limit_address_space(memory)?;
    limit(Resource::Cpu, cpu)?;
    limit(Resource::Core, 0)?;
    limit(Resource::Fsize, 0)?;
    // The compiler keeps the relay's priority. At a lower one it would starve on a busy host, while
    // messages wait for the plugin.
    platform::die_with_parent()
}

fn compile_stdin(threads: usize) -> Result<(), Rejection> {
    let mut bytes = vec![];
    let read = io::stdin().lock().take(COMPONENT_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| format!("the component cannot be read: {error}"))?;
    let engine = Engine::new(&strict_config())
        .map_err(|error| format!("cannot start the compiler: {error:#}"))?;
    let artefact = compile(&engine, &bytes, threads)?;
    io::stdout()
        .lock()
        .write_all(&artefact)
        .map_err(|error| format!("the artefact cannot be written: {error}").into())
}
