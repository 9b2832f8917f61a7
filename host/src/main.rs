//! Parse, run, exit code: see `outboxd::cli`.

mod allocator;

fn main() -> std::process::ExitCode {
    outboxd::cli::main()
}
