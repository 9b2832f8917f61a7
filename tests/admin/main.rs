//! The admin page and its API, tested on the router. `tests/browser` tests the page in a real browser.

mod access;
mod actions;
mod endpoints;
mod endpoints_in_memory;
mod failures;
mod fanned;
mod keys;
mod openapi;
mod outage;
mod outboxes;
mod overview;
mod patience;
mod replay;
mod router;
mod same_selection;
mod search;
mod selection;
mod waits;
mod xss;
