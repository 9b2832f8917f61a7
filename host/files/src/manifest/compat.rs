//! Released functions that each read one key from a manifest's text, which must be valid. They
//! remain for compatibility, and new code uses [`ManifestExtras`].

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
