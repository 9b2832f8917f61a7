//! The admin page and its API, tested on the router. `tests/relay/admin_page.rs` tests the page in a real browser.

mod actions;
mod failures;
mod keys;
mod outage;
mod overview;
mod patience;
mod router;
mod search;
mod xss;
