//! Reorders the end of a guest's stderr so that an error message starts with the exception.

/// Moves the exception and the lines after it to the front. The earlier lines are less informative,
/// and follow.
pub(crate) fn exception_first(mut lines: Vec<&str>) -> Vec<&str> {
    let exception_at = lines.iter().rposition(|line| is_exception(line));
    let panic_at = lines.iter().rposition(|line| is_panic(line));
    let Some(at) = exception_at.or(panic_at) else { return lines };
    // From here on, `lines` has only the earlier lines.
    let mut ordered = lines.split_off(at);
    let frames_follow = ordered.get(1).is_some_and(|line| is_stack_frame(line));
    if exception_at.is_some() && !frames_follow {
        // Python prints the stack frames before the exception. Move them right after it.
        let frame_count = lines.iter().rev().take_while(|line| is_stack_frame(line)).count();
        ordered.splice(1..1, lines.split_off(lines.len() - frame_count));
    }
    ordered.append(&mut lines);
    ordered
}

pub(crate) fn starts_with_exception(text: &str) -> bool {
    text.lines().next().is_some_and(|line| is_exception(line) || is_panic(line))
}

/// Recognizes lines such as `TypeError: …` or `shop.NoCustomerError`.
fn is_exception(line: &str) -> bool {
    let name = line.split(':').next().unwrap_or_default();
    let is_name =
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'_');
    is_name && (name.ends_with("Error") || name.ends_with("Exception"))
}

fn is_panic(line: &str) -> bool {
    line.starts_with("panic: ") || (line.starts_with("thread ") && line.contains(" panicked at "))
}

fn is_stack_frame(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(text: &str) -> String {
        exception_first(text.lines().collect()).join("\n")
    }

    #[test]
    fn the_exception_and_its_stack_frames_come_before_earlier_lines() {
        assert_eq!(
            ordered("asks the shop\nTypeError: no total\n    at handle (plugin.js:7)"),
            "TypeError: no total\n    at handle (plugin.js:7)\nasks the shop"
        );
        assert_eq!(
            ordered("asks the shop\npanic: no total, at plugin.go:7"),
            "panic: no total, at plugin.go:7\nasks the shop"
        );
        assert_eq!(
            ordered("asks the shop\nthread 'main' panicked at src/lib.rs:7:5:\nno total"),
            "thread 'main' panicked at src/lib.rs:7:5:\nno total\nasks the shop"
        );
    }

    #[test]
    fn a_runtimes_own_panic_comes_after_the_exception_that_caused_it() {
        let stderr = "  File \"/0/app.py\", line 7, in handle\n    total(order)\nKeyError: 'total'\n\
                    thread '<unnamed>' panicked at runtime/src/lib.rs:420:21:\nPython function threw an unexpected exception";

        assert!(
            ordered(stderr)
                .starts_with("KeyError: 'total'\n  File \"/0/app.py\", line 7, in handle\n    total(order)\nthread "),
            "{}",
            ordered(stderr)
        );
    }

    #[test]
    fn lines_without_an_exception_stay_as_they_are() {
        for text in
            ["", "one\ntwo", "handle returned 7: return nothing\n  two", "the last Error: none"]
        {
            assert_eq!(ordered(text), text);
        }
    }
}
