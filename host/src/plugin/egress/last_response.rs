use http::Method;
use outboxd_core::{Clues, request_line};
use parking_lot::Mutex;

use crate::plugin::secrets::Redactor;

/// The record keeps this much of the start of an answer. Bytes.
const EXCERPT_BYTES_MAX: usize = 1 << 10;

/// The target's last answer: its status and the start of its body. Also the last request, which may have got none.
#[derive(Default)]
pub(super) struct LastResponse {
    kept: Mutex<(Option<u16>, Vec<u8>)>,
    asked: Mutex<Option<Asked>>,
}

struct Asked {
    method: Method,
    /// The URL as the guest wrote it, with placeholders for secrets.
    url: String,
    is_answered: bool,
}

impl LastResponse {
    pub(super) fn ask(&self, method: &Method, url: &str) {
        *self.asked.lock() = Some(Asked { method: method.clone(), url: url.into(), is_answered: false });
    }

    /// The last request, for the record of a failure. A request that the host refused is not the target's silence.
    pub(super) fn clues(&self, redactor: &Redactor, was_refused: bool) -> Option<Box<Clues>> {
        let Asked { method, url, is_answered } = self.asked.lock().take()?;
        let request = Some(request_line(method.as_str(), &redactor.strike_out(&url)));
        Some(Box::new(Clues { request, unanswered: !is_answered && !was_refused, trace_id: None }))
    }

    pub(super) fn begin(&self, status: u16) {
        if let Some(asked) = &mut *self.asked.lock() {
            asked.is_answered = true;
        }
        *self.kept.lock() = (Some(status), vec![]);
    }

    pub(super) fn keep(&self, data: &[u8]) {
        let mut kept = self.kept.lock();
        let room = EXCERPT_BYTES_MAX.saturating_sub(kept.1.len());
        kept.1.extend_from_slice(&data[..data.len().min(room)]);
    }

    /// The status and the start of the body, secrets struck out.
    pub(super) fn shown(&self, redactor: &Redactor) -> (Option<u16>, Option<String>) {
        let (status, excerpt) = self.kept.lock().clone();
        let text = String::from_utf8_lossy(&excerpt);
        let text = outboxd_core::safe_text(&redactor.strike_out(&text), EXCERPT_BYTES_MAX);
        (status, Some(text).filter(|text| !text.is_empty()))
    }
}
