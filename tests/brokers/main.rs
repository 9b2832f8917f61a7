//! Tests of delivery to brokers and SMTP servers. Those in `real/` run against real servers, which
//! `servers/` starts. The others need no server.

mod broker_stage;
mod messages;
mod real;
mod servers;
mod settings;
mod test_cases;
