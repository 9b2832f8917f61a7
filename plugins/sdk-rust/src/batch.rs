//! The bindings and functions that [`batch_handler!`](crate::batch_handler) expands to.

use std::cell::Cell;

use crate::{Failure, Message, Outcomes, call};

/// The batch interface is a separate WIT world, so that only plugins with a batch handler export
/// it.
pub mod bindings {
    wit_bindgen::generate!({
        path: "../wit",
        inline: "package outboxd:sdk; world batch { export outboxd:plugin/batch-handler@1.3.0; }",
        world: "outboxd:sdk/batch",
        with: { "outboxd:plugin/messages@1.3.0": crate::bindings::outboxd::plugin::messages },
        pub_export_macro: true,
        export_macro_name: "export_batch",
        default_bindings_module: "outboxd_plugin::batch::bindings",
    });
}

type Deliver = fn(&[Message]) -> Result<Outcomes, Failure>;

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_running() -> bool {
    IS_RUNNING.get()
}

/// Calls the handler for a batch. An empty result tells the host to split the batch.
pub fn run(messages: &[Message], deliver: Deliver) -> Outcomes {
    IS_RUNNING.set(true);
    let result = call::run(|| deliver_checked(messages, deliver));
    IS_RUNNING.set(false);
    match result {
        Ok(outcomes) => outcomes,
        // The cancel may concern only one message, as when `Message::json` fails, so it must not
        // dead-letter the others.
        Err(Failure::Cancel(_)) if messages.len() > 1 => vec![],
        Err(failure) => vec![Err(failure); messages.len()],
    }
}

/// Calls the batch handler with a single message, when the host doesn't deliver in batches.
pub fn alone(message: &Message, deliver: Deliver) -> Result<(), Failure> {
    deliver_checked(std::slice::from_ref(message), deliver)?.remove(0)
}

/// Calls the handler, and panics unless it returns one outcome per message.
fn deliver_checked(messages: &[Message], deliver: Deliver) -> Result<Outcomes, Failure> {
    let outcomes = deliver(messages)?;
    let returned = outcomes.len();
    let count = messages.len();
    assert!(
        returned == count,
        "the batch handler returned {returned} outcomes for a batch of {count}"
    );
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retry;

    fn messages(payloads: &[&str]) -> Vec<Message> {
        let message = |payload: &&str| Message {
            id: "m-1".into(),
            topic: "a".into(),
            key: None,
            payload: payload.as_bytes().into(),
            headers: vec![],
            attempt: 1,
            created_at_ms: 0,
        };
        payloads.iter().map(message).collect()
    }

    fn parse_all(messages: &[Message]) -> Result<Outcomes, Failure> {
        messages.iter().map(|message| message.json::<u32>().map(|_| Ok(()))).collect()
    }

    #[test]
    fn a_cancel_splits_a_batch_and_a_retry_applies_to_all() {
        assert!(run(&messages(&["1", "x"]), parse_all).is_empty());
        assert!(matches!(run(&messages(&["x"]), parse_all)[..], [Err(Failure::Cancel(_))]));
        assert!(matches!(run(&messages(&["1", "2"]), parse_all)[..], [Ok(()), Ok(())]));

        let retried = run(&messages(&["1", "2"]), |_| Err(retry("down", None)));

        assert!(matches!(retried[..], [Err(Failure::Retry(_)), Err(Failure::Retry(_))]));
    }

    #[test]
    #[should_panic(expected = "returned 0 outcomes for a batch of 1")]
    fn a_missing_outcome_panics() {
        alone(&messages(&["1"])[0], |_| Ok(vec![])).ok();
    }
}
