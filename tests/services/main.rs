//! The real binary with other parties' servers: AWS, ClickHouse, Redis, token endpoints and a trace collector.

mod aws;
mod clickhouse;
mod credentials;
mod redis;
mod traces;
