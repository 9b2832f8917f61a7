//! Decides when a change of a plugin's files counts. It does no I/O.
//!
//! Few tools replace a file in one step. A shell empties it before its generator runs, `scp`
//! writes it piece by piece, and editors delete it first. Half a manifest is often valid, and may
//! lack the plugin's order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_files::{Content, Stamps};
use tokio::time::Instant;

use super::subscriptions::GRACE_PERIOD;

/// How long files must be unchanged before a watching relay loads them.
pub(super) const STILL_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Changes {
    /// The files that last counted, by plugin.
    accepted: BTreeMap<String, Accepted>,
    /// The files that wait to count, and when they were first seen like this.
    pending: BTreeMap<String, (Stamps, Instant)>,
}

struct Accepted {
    stamps: Stamps,
    /// The files that had content.
    filled: BTreeSet<String>,
}

pub(super) enum Change {
    /// More may follow.
    Pending,
    /// This file had content, and is empty now.
    Emptied(String),
    Complete,
}

impl Changes {
    /// Judges the files that a scan has read. They must have been unchanged for `still_for`.
    pub(super) fn judge(
        &mut self,
        name: &str,
        stamps: Stamps,
        content: &Content,
        still_for: Duration,
        now: Instant,
    ) -> Change {
        let before = self.accepted.get(name);
        let wait = match before {
            Some(before) if stamps == before.stamps => Duration::ZERO,
            // Without its manifest, the plugin would handle another topic and have no grants.
            Some(before) if stamps.lost_a_file(&before.stamps) => GRACE_PERIOD,
            _ => still_for,
        };
        let same = self.pending.get(name).filter(|(seen, _)| *seen == stamps);
        let since = same.map_or(now, |(_, since)| *since);
        self.pending.insert(name.into(), (stamps, since));
        if now < since + wait {
            return Change::Pending;
        }
        let (empty, filled): (Vec<_>, Vec<_>) =
            content.optional_files(name).into_iter().partition(|(_, is_empty)| *is_empty);
        let had_content = |file: &String| before.is_some_and(|before| before.filled.contains(file));
        if let Some((file, _)) = empty.into_iter().find(|(file, _)| had_content(file)) {
            return Change::Emptied(file);
        }
        let filled = filled.into_iter().map(|(file, _)| file).collect();
        self.accepted.insert(name.into(), Accepted { stamps, filled });
        self.pending.remove(name);
        Change::Complete
    }

    /// Forgets the plugins that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.accepted.retain(|name, _| exists(name));
        self.pending.retain(|name, _| exists(name));
    }
}
