//! Rejects the manifest settings that conflict with `retry.at_most_once`, because outboxd could not
//! guarantee at-most-once delivery with them.

use outboxd_base::toml_reader::Reader;

use super::Manifest;

pub(super) fn check(manifest: &Manifest, reader: &Reader) {
    let is_broker_plugin = reader.string("component").as_deref() == Some("builtin:broker");
    let conflicts = [
        (
            manifest.batch.is_some(),
            "[batch]",
            "one unknown result would put the whole batch in doubt",
        ),
        (
            manifest.rollout.canary > 0.0,
            "rollout.canary",
            "a rollback repeats the canary's messages",
        ),
        (
            !manifest.grants.tcp.is_empty(),
            "grants.tcp",
            "outboxd can't tell a write from a read there",
        ),
        (is_broker_plugin, "builtin:broker", "broker clients resend by themselves"),
    ];
    for (_, key, why) in conflicts.into_iter().filter(|(is_set, ..)| *is_set) {
        reader.section("retry").error(
            "at_most_once",
            format!("doesn't work with {key}, because {why}; remove one of them"),
        );
    }
}
