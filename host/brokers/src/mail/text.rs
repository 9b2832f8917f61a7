//! Prepares user text for an email.

/// Replaces line breaks and other control characters by spaces.
pub(super) fn single_line(text: &str) -> String {
    let parts: Vec<&str> = text.split(char::is_control).filter(|part| !part.is_empty()).collect();
    parts.join(" ").trim().to_owned()
}

/// Ends every line with CRLF. Some servers take a dot between bare CRs or LFs for the end of the
/// email.
pub(super) fn with_crlf(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").replace('\n', "\r\n")
}
