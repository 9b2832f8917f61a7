//! Responses that replace the network in test cases, dry runs and `run --capture`.

pub(crate) mod brokers;
pub(crate) mod capture;
pub(crate) mod capture_mocks;
pub(crate) mod capture_settings;
pub(crate) mod http;
mod plain_success;
