//! Settings that have placeholders for a message's values and for secrets.

use outboxd_plugin::egress::{Destination, HostPattern};
use outboxd_plugin::fuzzing::filled_url;

use self::placeholders::{Fields, Template};
use crate::assert_readable;

// The plugins' file is compiled here, since only code of this workspace guides the search.
#[path = "../../../plugins/libraries/placeholders/src/lib.rs"]
#[allow(dead_code)]
mod placeholders;

/// The text has a setting, a message's key, its header `a` and the start of a secret, with `|`
/// between them.
pub fn try_one(text: &str) {
    let [setting, key, header, secret] = text.splitn(4, '|').collect::<Vec<_>>()[..] else {
        return;
    };
    let Ok(template) = Template::parse(setting) else { return };
    let message = Fields {
        id: "1",
        topic: "t",
        key: Some(key),
        outbox: || None,
        headers: &[("a".into(), header.into())],
    };
    let url = template.url(&message);
    let header = template.header(&message);
    for filled in url.iter().chain(&header) {
        assert!(
            filled.matches("{{secret:").count() <= setting.matches("{{").count(),
            "the message asks for a secret"
        );
    }

    let Ok(url) = url else { return };
    let bound_to = HostPattern::parse("https://a.test").expect("a host");
    // Two secrets differ behind their host. Any other difference comes from them.
    match ["one", "two"].map(|end| filled_url(&url, &format!("{secret}x/{end}"), bound_to.clone()))
    {
        [Ok(one), Ok(two)] => {
            let is_granted = Destination::of(&one).is_ok_and(|to| bound_to.matches(&to));
            assert!(is_granted || one == two, "the secret goes to {one}");
        }
        [one, two] => {
            assert_eq!(one, two, "an error shows the secret");
            one.map(drop).unwrap_or_else(|error| assert_readable(&error));
        }
    }
}
