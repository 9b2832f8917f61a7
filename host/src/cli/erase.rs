//! `outboxd purge` with a filter: erases a topic's, a key's or a tenant's messages.

use anyhow::bail;
use clap::Args;
use outboxd_admin::operations::bulk::{Broken, Done};
use outboxd_admin::operations::erase::{Erasure, erase};
use outboxd_admin::operations::format::counted;
use outboxd_store::{OutboxAdmin, Search, Verdict};

use super::args::PurgeArgs;
use super::change::{self, Effect};
use super::doctor::manifests::Folder;
use super::options::{Global, name_and_value};
use super::progress::Progress;
use super::{output, settings, user};
use crate::config::WrongSettings;

const HEADING: &str = "Filters (a message must match all; its copies match too)";

/// An event can be copied for a subscriber and then for an endpoint while it is being erased.
const PASSES_MAX: usize = 3;

#[derive(Debug, Args)]
#[group(id = "erase")]
pub struct EraseFilters {
    /// Only messages of this topic. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    topic: Vec<String>,
    /// Only messages with this key. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    key: Vec<String>,
    /// Only messages with this header. Repeat to require several
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value, help_heading = HEADING)]
    header: Vec<(String, String)>,
    /// Only messages of this tenant, as the plugins with customer endpoints read it
    #[arg(long, help_heading = HEADING)]
    tenant: Option<String>,
}

impl EraseFilters {
    /// The names of the filters that are given. The audit log must not keep their values.
    pub fn names(&self) -> Vec<&'static str> {
        let counts = [
            ("topic", self.topic.len()),
            ("key", self.key.len()),
            ("header", self.header.len()),
            ("tenant", self.tenant.iter().count()),
        ];
        counts.into_iter().filter_map(|(name, count)| (count > 0).then_some(name)).collect()
    }
}

/// `search` has the state and the age.
pub async fn run(global: &Global, args: &PurgeArgs, search: Search) -> anyhow::Result<()> {
    let EraseFilters { topic, key, header, tenant } = &args.filters;
    let search =
        Search { topics: topic.clone(), keys: key.clone(), headers: header.iter().cloned().collect(), ..search };
    if search.headers.len() < header.len() {
        return Err(WrongSettings::one("a header is named twice; run the command once for each value"));
    }
    let mut erasure = Erasure { search, tenant: None };
    if let Some(tenant) = tenant {
        let config = settings::load_plain(global)?;
        let folder = Folder::read(&config);
        let (validity, plugins) = (folder.validity(), folder.routing);
        if validity.verdict == Verdict::Fail {
            return Err(WrongSettings::one(format!("--tenant needs every manifest to be valid: {}", validity.found)));
        }
        if plugins.iter().all(|plugin| plugin.tenant.is_none()) {
            return Err(WrongSettings::one(format!(
                "no manifest in {:?} has `endpoints`, which says where a message names its tenant; use --header or --key",
                config.plugins
            )));
        }
        erasure.tenant = Some((tenant.clone(), plugins));
    }
    change::each(global, Effect::destructive_unless(args.dry_run), async |store: &dyn OutboxAdmin| {
        erase_in(store, &erasure, args).await
    })
    .await
}

async fn erase_in(store: &dyn OutboxAdmin, erasure: &Erasure, args: &PurgeArgs) -> anyhow::Result<()> {
    let find = async || {
        let progress = Progress::new("searching");
        let matches = erasure.find(store, &|count| progress.at(count)).await?;
        let waiting = matches.waiting.iter().filter(|_| args.include_waiting);
        Ok::<_, Broken>((Vec::from_iter(matches.finished.iter().chain(waiting).copied()), matches.waiting.len() as u64))
    };
    let (mut ids, mut waiting) = find().await?;
    if waiting > 0 && !args.include_waiting {
        output::note(&format!(
            "keeping {}; add --include-waiting to delete those too",
            counted(waiting, "waiting message")
        ));
    }
    let count = counted(ids.len() as u64, "message");
    if args.dry_run {
        output::line(format!("would delete {count}; nothing was changed"));
        return Ok(());
    }
    if !ids.is_empty() {
        user::confirm(&format!("Delete {count} permanently?"), args.yes)?;
    }
    let change = async {
        let mut changed = 0;
        for _ in 0..PASSES_MAX {
            let progress = Progress::new("deleting");
            let erased = erase(store, &ids, args.include_waiting, &|count| progress.at(changed + count)).await?;
            drop(progress);
            changed += erased;
            if !args.include_waiting || (waiting == 0 && erased == ids.len() as u64) {
                return Ok(Done { changed, more: false });
            }
            (ids, waiting) = find().await?;
        }
        Ok(Done { changed, more: !ids.is_empty() })
    };
    let done = user::person()
        .changes(store, "purge", &format!("messages by {}", args.filters.names().join(", ")), change)
        .await?;
    output::line(format!("{} deleted", counted(done.changed, "message")));
    if done.more {
        bail!("matching messages are still being published; stop that, and run the command again");
    }
    Ok(())
}
