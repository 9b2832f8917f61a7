//! Replaces the crate `webpki-roots` with an empty list.
//!
//! sqlx trusts that list beside any authority that a database URL names. With `verify-ca`, which
//! ignores the host name, anyone with a public certificate could then pose as the database. So the
//! store names every authority itself, and the public ones come from `webpki-root-certs`.

#![no_std]

pub const TLS_SERVER_ROOTS: &[rustls_pki_types::TrustAnchor<'static>] = &[];
