//! Tests of the sandbox and of hot reload, through the library's public interface.

/// Code that is appended to an interpreter.
mod code_section;
/// Two plugins and one topic.
mod collisions;
/// The compiler's own process, and its bounds.
mod compiler;
/// Connections to targets between two requests.
mod connections;
/// The facts that a plugin is told.
mod contract;
/// Named credentials with `wasi:http`.
mod credentials;
/// Responses that arrive before the request body is sent.
mod early;
/// What leaves a plugin, and what comes back.
mod egress;
mod folder;
/// Golden messages, which a version must pass before it goes live.
mod golden;
mod guest;
mod harness;
/// Hostile guests, one text each in `tests/guests/wat`.
mod hostile;
/// Files in the folder that are no plugins.
mod hostile_folder;
/// The time until a version serves, after a start and after its last byte.
mod how_soon;
/// Fresh and reused instances, profiles, and the guests' threads.
mod instances;
/// Each limit, obeyed and violated.
mod limits;
/// Reloads by the hundred, or by the thousand: under load, and without a trace in memory.
mod loading;
mod many_reloads;
/// A folder that is ruined at random.
mod mutations;
/// A resolver whose answers a test sets.
mod names;
/// The outcome of each way to end a call.
mod outcomes;
/// Files that change faster than they can be compiled.
mod rapid_changes;
/// Answers whose status tells enough.
mod receipts;
/// The blame for a refused request.
mod refusals;
/// Changes in the folder, and the versions that serve.
mod reload;
/// The versions that serve after a restart.
mod restart;
/// A new version beside the old one.
mod rollout;
/// Signing and placeholders.
mod secrets;
mod server;
/// Private addresses in every form, with canaries behind them.
mod ssrf;
/// Bodies through `wasi:http`.
mod streams;
/// Which manifests get copies.
mod subscribers;
/// Raw TCP connections.
mod tcp;
/// Certificates, and the errors of TLS.
mod tls;
/// Pins and signatures.
mod trust;
