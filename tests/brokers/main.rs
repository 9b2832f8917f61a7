//! Tests of delivery to brokers and SMTP servers. Those in `real/` run against real servers, which
//! `servers/` starts. `ordinary/` adds HTTP receivers, and checks healthy targets that take time.
//! The others need no server.

mod broker_stage;
mod capture;
mod jobs;
mod messages;
mod ordinary;
mod real;
mod servers;
mod settings;
mod test_cases;
