//! The WIT interface `wasi:logging`. Entries with a context that plugin.wit reserves are reports
//! from an SDK to the host, and are not logged as output.

use std::time::Duration;

use outboxd_core::one_line;

use crate::runtime::bindings::wasi::logging::logging;
use crate::runtime::call_state::CallState;
use crate::runtime::output::Level;

/// A longer diagnostic is an ordinary log entry, which counts toward the limits on output.
const DIAGNOSTIC_BYTES_MAX: usize = 1 << 10;

impl logging::Host for CallState {
    fn log(
        &mut self,
        level: logging::Level,
        context: String,
        message: String,
    ) -> wasmtime::Result<()> {
        let is_critical = matches!(level, logging::Level::Critical);
        let level = match level {
            logging::Level::Trace => Level::Trace,
            logging::Level::Debug => Level::Debug,
            logging::Level::Info => Level::Info,
            logging::Level::Warn => Level::Warn,
            logging::Level::Error | logging::Level::Critical => Level::Error,
        };
        let is_short = message.len() <= DIAGNOSTIC_BYTES_MAX;
        let redacted =
            || one_line(&self.call.egress.redactor().redact(&message), DIAGNOSTIC_BYTES_MAX);
        match context.as_str() {
            "outboxd:warning" if is_critical => self.call.diagnostics.is_refused_by_sdk = true,
            "outboxd:warning" if is_short && matches!(level, Level::Error) => {
                let text = redacted();
                self.call.diagnostics.note_oversight(text);
            }
            "outboxd:warning" if is_short => {
                let warning = redacted();
                self.call.diagnostics.warn(warning);
            }
            "outboxd:place" if is_short => self.call.diagnostics.location = Some(redacted()),
            "outboxd:throttled" if is_short => {
                self.call.egress.report_throttled(message.parse().ok().map(Duration::from_millis));
            }
            _ => self.output.log(level, &context, &message),
        }
        Ok(())
    }
}
