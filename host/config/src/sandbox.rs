//! Reads `[sandbox]`: upper limits for manifests, and the certificate authorities that plugins
//! trust.

use std::path::PathBuf;

use outboxd_base::toml_reader::Reader;
use outboxd_egress::{HostPattern, RootsBase, TlsRoots};
use outboxd_plugin::{Ceiling, credential_allowlist, networks, peers};

use super::positive::{positive_duration, positive_size};

/// Reads the global allowlist and limits, which no manifest can exceed.
pub(super) fn ceiling(reader: &Reader) -> Ceiling {
    let defaults = Ceiling::default();
    let parse =
        |text: &String| HostPattern::parse(text).map_err(|why| reader.error("hosts", why)).ok();
    Ceiling {
        hosts: reader
            .strings("hosts")
            .map_or(defaults.hosts, |hosts| hosts.iter().filter_map(parse).collect()),
        private_networks: networks(reader, "private_networks"),
        tcp: peers(reader),
        credentials: credential_allowlist(reader),
        memory: positive_size(reader, "memory").unwrap_or(defaults.memory),
        cpu: positive_duration(reader, "cpu").unwrap_or(defaults.cpu),
        deadline: positive_duration(reader, "deadline").unwrap_or(defaults.deadline),
    }
}

pub(super) fn roots(reader: &Reader) -> TlsRoots {
    TlsRoots {
        base: match reader.word("tls_roots", &["webpki", "native"]) {
            Some("native") => RootsBase::Native,
            _ => RootsBase::Webpki,
        },
        extra_ca: reader
            .strings("extra_ca")
            .unwrap_or_default()
            .into_iter()
            .map(PathBuf::from)
            .collect(),
    }
}
