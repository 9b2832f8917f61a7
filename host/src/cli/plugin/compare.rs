//! `outboxd plugin try NEW --against OLD`: shows what a new version would have done differently.

use std::path::Path;

use anyhow::ensure;
use outboxd_admin::operations::compare::{Comparison, Group, choose, compare};
use outboxd_admin::operations::filter::Filter;
use outboxd_core::one_line;
use outboxd_store::OutboxAdmin;

use super::args::TryArgs;
use super::{AbsentSecrets, Compile, load_content, read};
use crate::cli::filters::full_ids;
use crate::cli::options::Global;
use crate::cli::{output, settings};

pub async fn run(
    global: &Global,
    store: &dyn OutboxAdmin,
    filter: Filter,
    old: &Path,
    args: &TryArgs,
) -> anyhow::Result<()> {
    let config = settings::load_for_command(global)?;
    // The topics of a subscriber's copies contain its name, so both versions run under the old one.
    let (name, old_content) = read(old)?;
    let (_, new_content) = read(&args.file)?;
    // Nothing is sent, so a secret that this machine lacks can get a made-up value.
    let load = |file, content| {
        let extra_hosts = vec![];
        load_content(
            &config,
            file,
            &name,
            content,
            extra_hosts,
            AbsentSecrets::Replaced,
            Compile::Cached,
        )
    };
    let old = load(old, old_content).await?;
    let new = load(&args.file, new_content).await?;
    // Without IDs, compare on the newest messages of the plugin that match the filter.
    let ids = if args.ids.is_empty() {
        choose(store, &old, filter, args.limit as usize).await?
    } else {
        full_ids(store, &args.ids).await?
    };
    let comparison = compare(store, &old, &new, &ids).await?;
    if args.json {
        output::json(&comparison)?;
    } else {
        print(&comparison);
    }
    ensure!(
        !ids.is_empty(),
        "nothing could be compared: no message of the plugin {name:?} matches"
    );
    ensure!(comparison.different == 0, "the versions differ");
    ensure!(comparison.same > 0, "nothing could be compared");
    Ok(())
}

fn print(Comparison { same, different, differences, not_compared }: &Comparison) {
    for Group { difference, count, example } in differences {
        let heading = format!("`{}` differs in {count} of {}", difference.field, same + different);
        if difference.is_idempotency_key {
            output::line(output::red(&format!(
                "{heading}: with a new idempotency key, a retry may act twice"
            )))
        } else {
            output::line(heading)
        }
        output::line(format!("    message  {example}"));
        for (name, value) in [("old", &difference.old), ("new", &difference.new)] {
            output::line(format!("    {name}      {}", value.as_deref().unwrap_or("(absent)")));
        }
    }
    for (why, count) in not_compared {
        output::line(output::yellow(&format!("{count} not compared: {}", one_line(why, 500))));
    }
    let skipped: usize = not_compared.values().sum();
    output::line(format!(
        "{same} same, {different} different, {skipped} not compared; nothing was sent"
    ));
}
