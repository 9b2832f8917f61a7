//! Handlers in each language: the guides' projects, the JavaScript engine, and the plugins in
//! `plugins/`.

mod bundled_plugins;
mod engine;
mod guides;
mod random_calls;
mod requests;
mod sdk_batches;
mod secrets;
mod several_requests;
mod source;
mod successes;
