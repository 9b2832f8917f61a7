//! Emails, and the replies of SMTP servers.

use outboxd_brokers::fuzzing::{email, smtp_reply};
use outboxd_brokers::{BrokerError, Outgoing};

use crate::{assert_readable, wait};

/// The text is read as a server's reply, and as a sender, an email's JSON, an ID and headers with
/// `|` between them.
pub fn try_one(text: &str) {
    if let Some((code, [session, others @ ..])) = wait(smtp_reply(text.as_bytes())) {
        assert!((200..600).contains(&code));
        assert!(
            !matches!(session, BrokerError::Refused(_)),
            "a failed login dead-letters an email"
        );
        assert!(code >= 500 || others.iter().all(|error| error.is_unavailable()));
    }

    let mut parts = text.split('|').map(str::to_owned);
    let (Some(destination), Some(body), Some(id)) = (parts.next(), parts.next(), parts.next())
    else {
        return;
    };
    let headers = std::iter::from_fn(|| parts.next().zip(parts.next())).collect();
    let (recipients, mail) = match email(&Outgoing {
        destination,
        id,
        headers,
        body: Some(body.into()),
        ..Outgoing::default()
    }) {
        Ok(made) => made,
        Err(error) => return assert_readable(&error.to_string()),
    };
    assert!((1..=100).contains(&recipients.len()));
    assert!(
        recipients.iter().all(|one| !one.contains(['\r', '\n', '<', '>', ' '])),
        "{recipients:?}"
    );

    let mail = String::from_utf8(mail).expect("an email is text");
    assert!(mail.ends_with("\r\n"));
    // Servers disagree about a bare CR or LF, which lets one email pass for two.
    assert!(
        mail.split("\r\n").all(|line| line.len() <= 998 && !line.contains(['\r', '\n'])),
        "{mail:?}"
    );
    let head = mail.split("\r\n\r\n").next().unwrap_or_default().to_ascii_lowercase();
    let count = |name: &str| head.lines().filter(|line| line.starts_with(name)).count();
    assert!(
        count("from:") == 1
            && count("to:") <= 1
            && count("bcc:") == 0
            && count("content-type:") == 1,
        "{head:?}"
    );
}
