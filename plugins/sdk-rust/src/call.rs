//! Runs a handler, and derives its named idempotency keys.

use std::panic::PanicHookInfo;
use std::sync::Once;

use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// Calls the handler for one message or batch.
pub fn run<T>(deliver: impl FnOnce() -> T) -> T {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(|| std::panic::set_hook(Box::new(print_panic)));
    deliver()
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
    fn a_named_key_is_the_same_in_every_step() {
        for step in
            ["01890a5d-ac96-774b-bcce-b302099a8057", "01890a5d-ac96-774b-bcce-b302099a8057-s1"]
        {
            assert_eq!(named_key(step, "charge"), "4ce72e36-7680-5297-9bb7-2c7085056e85");
        }
    }
}
