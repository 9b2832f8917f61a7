//! Forwards a guest's stdout, stderr and `wasi:logging` calls to the relay's log.
//!
//! Each call has a budget of lines and bytes, and output beyond it is dropped. Two excerpts are
//! kept: the *tail* of stderr, which goes into the error if the guest crashes, and the last logged
//! lines, which go into the message's history.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use outboxd_base::redact::Redactor;
use outboxd_core::{Claim, safe_text};
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use tracing::{debug, error, info, trace, warn};
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamResult};

use super::exception::exception_first;
use crate::limits::Limits;

/// Longer lines are split.
const LINE_BYTES_MAX: usize = 4 << 10;
/// Escaping turns a control character into up to six bytes, such as `\u{1b}`.
const ESCAPED_LINE_BYTES_MAX: usize = 6 * LINE_BYTES_MAX;
/// The longest context of a `wasi:logging` entry.
const CONTEXT_BYTES_MAX: usize = 128;
/// The most that a guest may write at once.
const WRITE_BYTES_MAX: usize = 64 << 10;
/// The last lines of stderr that are kept for the error text. A panic message has two or three.
const TAIL_LINES_MAX: usize = 6;
const TAIL_LINE_BYTES_MAX: usize = 1 << 10;
/// The last lines of any origin that are kept for the message's history.
const LAST_LINES_MAX: usize = 10;
const LAST_LINE_BYTES_MAX: usize = 200;

/// The fields of each log line, which say what attempt the output belongs to.
#[derive(Clone)]
pub(crate) struct LogFields {
    pub(crate) plugin: Arc<str>,
    /// `None` if the instance is only being validated. In a batch, the first message.
    pub(crate) claim: Option<Arc<Claim>>,
    pub(crate) has_many_messages: bool,
}

impl LogFields {
    fn topic(&self) -> &str {
        self.claim.as_ref().map_or("", |claim| &claim.message.topic)
    }

    fn message_id(&self) -> String {
        if self.has_many_messages {
            return "batch".into();
        }
        self.claim.as_ref().map_or("trial".into(), |claim| claim.message.id.to_string())
    }

    fn attempt(&self) -> u32 {
        self.claim.as_ref().map_or(0, |claim| claim.attempt.0)
    }
}

/// The source of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Stdout,
    Stderr,
    Log(Level),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
}

/// Turns a guest's output into log events: bounded, escaped and redacted. Clones share their state.
#[derive(Clone)]
pub(crate) struct GuestOutput(Arc<Mutex<State>>);

struct State {
    log_fields: LogFields,
    redactor: Redactor,
    bytes_left: u64,
    lines_left: u32,
    /// The log budget is exhausted, so nothing more is logged.
    is_over_budget: bool,
    is_stderr_muted: bool,
    /// The bytes that were not logged.
    dropped: u64,
    /// The unfinished last line of each stream.
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    stderr_tail: VecDeque<String>,
    last_lines: VecDeque<String>,
}

impl GuestOutput {
    pub(crate) fn new(log_fields: LogFields, limits: &Limits, redactor: Redactor) -> Self {
        GuestOutput(Arc::new(Mutex::new(State::new(log_fields, limits, redactor))))
    }

    /// Resets the state for another message. Streams that the guest has kept write to the new
    /// state.
    pub(crate) fn renew(&self, log_fields: LogFields, limits: &Limits, redactor: Redactor) {
        *self.0.lock() = State::new(log_fields, limits, redactor);
    }

    /// Keeps this call's stderr out of the log, but not out of the tail. This is for a plugin
    /// version that fails on every message.
    pub(crate) fn mute_stderr(&self, is_muted: bool) {
        self.0.lock().is_stderr_muted = is_muted;
    }

    pub(crate) fn stdout(&self) -> GuestStream {
        GuestStream { output: self.clone(), origin: Origin::Stdout }
    }

    pub(crate) fn stderr(&self) -> GuestStream {
        GuestStream { output: self.clone(), origin: Origin::Stderr }
    }

    /// Logs an entry of `wasi:logging`. Its context becomes a prefix of the text, so that a guest
    /// can't choose the log target.
    pub(crate) fn log(&self, level: Level, context: &str, message: &str) {
        let mut state = self.0.lock();
        let kept_context = truncate(context, CONTEXT_BYTES_MAX);
        let kept_message = truncate(message, WRITE_BYTES_MAX);
        state.dropped += (context.len() - kept_context.len()) as u64;
        state.dropped += (message.len() - kept_message.len()) as u64;
        let mut text = if context.is_empty() { String::new() } else { format!("{kept_context}: ") };
        text.push_str(kept_message);
        for line in text.lines() {
            for piece in line.as_bytes().chunks(LINE_BYTES_MAX) {
                state.add_line(Origin::Log(level), piece);
            }
        }
    }

    /// Logs any unfinished lines, and reports the dropped bytes.
    pub(crate) fn finish(&self) {
        let mut state = self.0.lock();
        for origin in [Origin::Stdout, Origin::Stderr] {
            let unfinished = std::mem::take(state.buffer(origin));
            if !unfinished.is_empty() {
                state.add_line(origin, &unfinished);
            }
        }
        if state.dropped > 0 {
            let State { log_fields, dropped, .. } = &*state;
            warn!(
                target: "guest", topic = log_fields.topic(), plugin = %log_fields.plugin, message.id = log_fields.message_id(),
                attempt = log_fields.attempt(), dropped, "{dropped} bytes of output dropped"
            );
            metrics::counter!("outboxd_guest_output_dropped_bytes_total", "plugin" => log_fields.plugin.to_string())
                .increment(*dropped);
        }
        state.dropped = 0;
    }

    /// Returns the last lines of stderr, starting with the exception if there is one.
    pub(crate) fn tail(&self) -> String {
        exception_first(self.0.lock().stderr_tail.iter().map(String::as_str).collect()).join("\n")
    }

    /// Returns the last lines that were logged. They are redacted again, since a later request may
    /// have revealed a credential in them.
    pub(crate) fn last_lines(&self) -> Option<String> {
        let State { last_lines, redactor, is_over_budget, .. } = &*self.0.lock();
        let mut lines: Vec<String> = last_lines
            .iter()
            .map(|line| safe_text(&redactor.redact(line), LAST_LINE_BYTES_MAX))
            .collect();
        if *is_over_budget {
            lines.push("(later lines exceeded limits.log_lines or limits.log_bytes)".to_owned());
        }
        let text = lines.join("\n");
        if text.is_empty() { None } else { Some(text) }
    }

    /// Splits what the guest writes to a stream into lines.
    fn write(&self, origin: Origin, mut bytes: &[u8]) {
        let mut state = self.0.lock();
        if state.is_over_budget {
            // Over budget, only the end of stderr is scanned, since it may contain a panic message.
            let skipped = if origin == Origin::Stderr {
                bytes.len().saturating_sub(LINE_BYTES_MAX)
            } else {
                bytes.len()
            };
            state.dropped += skipped as u64;
            bytes = &bytes[skipped..];
        }
        for &byte in bytes {
            let buffer = state.buffer(origin);
            if byte == b'\n' || buffer.len() >= LINE_BYTES_MAX {
                let line = std::mem::take(buffer);
                state.add_line(origin, &line);
            }
            if byte != b'\n' {
                state.buffer(origin).push(byte);
            }
        }
    }
}

impl State {
    fn new(log_fields: LogFields, limits: &Limits, redactor: Redactor) -> Self {
        State {
            log_fields,
            redactor,
            bytes_left: limits.log_bytes,
            lines_left: limits.log_lines,
            is_over_budget: false,
            is_stderr_muted: false,
            dropped: 0,
            stdout: vec![],
            stderr: vec![],
            stderr_tail: VecDeque::new(),
            last_lines: VecDeque::new(),
        }
    }

    fn buffer(&mut self, origin: Origin) -> &mut Vec<u8> {
        if origin == Origin::Stderr { &mut self.stderr } else { &mut self.stdout }
    }

    /// Logs one line if the budget allows, and adds it to the excerpts.
    fn add_line(&mut self, origin: Origin, bytes: &[u8]) {
        let fits_budget =
            !self.is_over_budget && self.lines_left > 0 && self.bytes_left >= bytes.len() as u64;
        if !fits_budget {
            self.is_over_budget = true;
            self.dropped += bytes.len() as u64;
            // Keep updating the tail, so that a panic message still reaches the error after a flood
            // of output.
            if origin != Origin::Stderr {
                return;
            }
        }
        let text = self.redactor.redact(&String::from_utf8_lossy(bytes));
        let text = safe_text(text.trim_end_matches('\r'), ESCAPED_LINE_BYTES_MAX);
        // Rust adds this hint to every panic, but it does not apply in the sandbox.
        let is_backtrace_hint = text.starts_with("note: run with `RUST_BACKTRACE=1`");
        if origin == Origin::Stderr && !is_backtrace_hint && !text.trim().is_empty() {
            if self.stderr_tail.len() == TAIL_LINES_MAX {
                self.stderr_tail.pop_front();
            }
            self.stderr_tail.push_back(truncate(&text, TAIL_LINE_BYTES_MAX).to_string());
        }
        let is_muted = origin == Origin::Stderr && self.is_stderr_muted;
        if fits_budget && !is_muted {
            self.lines_left -= 1;
            self.bytes_left -= bytes.len() as u64;
            emit(&self.log_fields, origin, &text);
            if self.last_lines.len() == LAST_LINES_MAX {
                self.last_lines.pop_front();
            }
            self.last_lines.push_back(text);
        }
    }
}

fn emit(log_fields: &LogFields, origin: Origin, text: &str) {
    macro_rules! log_at {
        ($level:ident, $stream:literal) => {
            $level!(
                target: "guest", topic = log_fields.topic(), plugin = %log_fields.plugin, message.id = log_fields.message_id(),
                attempt = log_fields.attempt(), stream = $stream, "{text}"
            )
        };
    }
    match origin {
        Origin::Stdout => log_at!(info, "stdout"),
        Origin::Stderr => log_at!(info, "stderr"),
        Origin::Log(Level::Trace) => log_at!(trace, "log"),
        Origin::Log(Level::Debug) => log_at!(debug, "log"),
        Origin::Log(Level::Info) => log_at!(info, "log"),
        Origin::Log(Level::Warn) => log_at!(warn, "log"),
        Origin::Log(Level::Error) => log_at!(error, "log"),
    }
}

fn truncate(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// A guest's stdout or stderr. It replaces wasmtime's own adapter, which lets empty writes grow the
/// host's memory (GHSA-5m8g).
#[derive(Clone)]
pub(crate) struct GuestStream {
    output: GuestOutput,
    origin: Origin,
}

impl IsTerminal for GuestStream {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for GuestStream {
    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }

    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(tokio::io::sink())
    }
}

impl OutputStream for GuestStream {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        self.output.write(self.origin, &bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(WRITE_BYTES_MAX)
    }
}

#[async_trait::async_trait]
impl Pollable for GuestStream {
    async fn ready(&mut self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(limits: Limits) -> GuestOutput {
        GuestOutput::new(
            LogFields { plugin: "p".into(), claim: None, has_many_messages: false },
            &limits,
            Redactor::default(),
        )
    }

    #[test]
    fn the_panic_message_outlives_a_flood() {
        let output = output(Limits::default());
        let mut stderr = output.stderr();
        for _ in 0..10_000 {
            stderr.write(Bytes::from_static(b"noise noise noise\n")).unwrap();
        }
        stderr
            .write(Bytes::from_static(b"thread 'main' panicked at src/lib.rs:5:9:\nboom"))
            .unwrap();

        output.finish();

        assert!(output.tail().starts_with("thread 'main' panicked at src/lib.rs:5:9:\nboom"));
        assert!(output.tail().len() < 8 << 10);
    }

    #[test]
    fn a_line_without_an_end_is_bounded_and_escaped() {
        let output = output(Limits::default());
        let mut stderr = output.stderr();
        stderr.write(Bytes::from(vec![0x1b; 60_000])).unwrap();
        stderr.write(Bytes::from_static(b"\xff\xfe\x00\n")).unwrap();

        assert!(!output.tail().contains('\x1b'));
        assert!(output.tail().len() <= TAIL_LINES_MAX * (TAIL_LINE_BYTES_MAX + 1));
    }

    #[test]
    fn beyond_the_limit_output_is_dropped_and_counted() {
        let output = output(Limits { log_lines: 2, ..Limits::default() });
        for _ in 0..5 {
            output.log(Level::Info, "ctx", "12345");
        }

        assert_eq!(output.0.lock().dropped, 3 * "ctx: 12345".len() as u64);
    }
}
