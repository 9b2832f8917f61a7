//! The customer portal, on its router and as part of the binary.

mod choices;
mod cost;
mod deliveries;
mod fixture;
mod limits;
mod relays;
mod routes;
mod tokens;
