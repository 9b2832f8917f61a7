//! The state of the current handler call, from which requests get their idempotency keys.

use std::cell::RefCell;
use std::panic::PanicHookInfo;
use std::sync::Once;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// The part of a call between two checkpoints. Each step has its own idempotency key.
#[derive(Default)]
struct Step {
    key: String,
    /// How many requests this step has made.
    requests: u32,
}

thread_local! {
    static STEP: RefCell<Step> = RefCell::default();
}

/// Calls the handler for one message or batch.
pub fn run<T>(deliver: impl FnOnce() -> T) -> T {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(|| std::panic::set_hook(Box::new(print_panic)));
    // A reused instance still has the previous message's request count.
    STEP.set(Step::default());
    deliver()
}

/// Returns the next request's key, on a relay that doesn't assign it: the step's `KEY`, then
/// `KEY-2`, `KEY-3`. The count restarts with each step, so a retry that skips earlier steps sends
/// the same keys.
pub(crate) fn next_request_key(key: String) -> String {
    STEP.with_borrow_mut(|step| {
        if step.key != key {
            *step = Step { key: key.clone(), requests: 0 };
        }
        step.requests += 1;
        if step.requests == 1 { key } else { format!("{key}-{}", step.requests) }
    })
}

/// Returns the UUID of version 5 for `name`, in the namespace of the message's ID. The key of each
/// step starts with that ID.
pub(crate) fn named_key(step_key: &str, name: &str) -> String {
    assert!(!name.is_empty(), "idempotency_key needs a name, such as \"charge\"");
    let id = step_key
        .get(..Hyphenated::LENGTH)
        .and_then(|id| Uuid::try_parse(id).ok())
        .expect("a message's ID is a UUID");
    Uuid::new_v5(&id, name.as_bytes()).to_string()
}

/// Prints a panic's text and location to stderr, which becomes the message's error.
fn print_panic(panic: &PanicHookInfo) {
    let cause = panic.payload_as_str().unwrap_or("no text");
    match panic.location() {
        Some(location) => eprintln!("panic: {cause}, at {}:{}", location.file(), location.line()),
        None => eprintln!("panic: {cause}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_has_its_own_key_and_each_step_restarts_the_count() {
        let keys = ["ID", "ID", "ID", "ID-s1", "ID-s1"].map(|step| next_request_key(step.into()));

        assert_eq!(keys, ["ID", "ID-2", "ID-3", "ID-s1", "ID-s1-2"]);
    }

    #[test]
    fn a_named_key_is_the_same_in_every_step() {
        for step in
            ["01890a5d-ac96-774b-bcce-b302099a8057", "01890a5d-ac96-774b-bcce-b302099a8057-s1"]
        {
            assert_eq!(named_key(step, "charge"), "4ce72e36-7680-5297-9bb7-2c7085056e85");
        }
    }
}
