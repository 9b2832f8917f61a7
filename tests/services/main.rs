//! The real binary with other parties' servers: AWS, ClickHouse, nginx, OpenSearch, Redis, token
//! endpoints and a trace collector.

mod aws;
mod clickhouse;
mod credentials;
mod http2;
mod opensearch;
mod redis;
mod search_and_workflows;
mod throttling;
mod traces;
