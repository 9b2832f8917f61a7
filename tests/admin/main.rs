//! The admin UI and its API, tested on the router. `tests/browser` tests the UI in a real browser.

mod access;
mod actions;
mod client_limits;
mod endpoint_forms;
mod endpoints;
mod failures;
mod fan_out;
mod forms;
mod intercepted;
mod keys;
mod openapi;
mod outage;
mod outboxes;
mod overview;
mod portal;
mod replay;
mod router;
mod same_selection;
mod search;
mod selection;
mod waits;
mod xss;
