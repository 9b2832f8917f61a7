//! The released functions that each read one key of a manifest that has been parsed without an error.

use outboxd_egress::EndpointOptions;

use super::extras::ManifestExtras;

pub fn dead_letter_topic(manifest: &str) -> Option<String> {
    ManifestExtras::of(manifest).dead_letter_topic
}

pub fn endpoint_options(manifest: &str) -> EndpointOptions {
    ManifestExtras::of(manifest).endpoint_options
}

pub fn read_secrets(manifest: &str) -> Vec<String> {
    ManifestExtras::of(manifest).read_secrets
}
