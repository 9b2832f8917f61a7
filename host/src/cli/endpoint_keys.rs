//! `outboxd endpoints generate-key`, `reseal` and `unseal`.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use outboxd_admin::operations::format::counted;
use outboxd_admin::operations::sealing;
use outboxd_store::{EndpointKeys, OutboxAdmin, Sealing};

use super::change::{self, Effect};
use super::options::Global;
use super::{output, user};

pub fn generate(file: &Path) -> anyhow::Result<()> {
    let key = EndpointKeys::generate().map_err(|why| anyhow!(why))?;
    if file == Path::new("-") {
        output::line(key);
        return Ok(());
    }
    // Overwriting a key would lose every secret that it has sealed.
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    created
        .and_then(|mut created| writeln!(created, "{key}").and_then(|()| created.sync_all()))
        .with_context(|| format!("cannot create {file:?}"))?;
    output::line(format!("wrote a new key to {file:?}"));
    output::note(&format!(
        "back it up, and add {{ file = {file:?} }} to the end of endpoint_keys in outboxd.toml"
    ));
    Ok(())
}

pub async fn rewrite_all(global: &Global, how: Sealing) -> anyhow::Result<()> {
    let rewrite = async |store: &dyn OutboxAdmin| {
        let total = sealing::rewrite_all(store, &user::operator(), how).await?;
        let verb = if how == Sealing::Unseal { "unsealed" } else { "sealed" };
        output::line(format!("{verb} {}", counted(total.changed, "endpoint")));
        if let Some(first) = total.errors.first() {
            bail!(
                "{} could not be opened: {first}",
                counted(total.errors.len() as u64, "endpoint")
            );
        }
        if total.skipped > 0 {
            bail!(
                "skipped {} that others were changing; run this again",
                counted(total.skipped, "endpoint")
            );
        }
        Ok(())
    };
    change::for_each_outbox(global, Effect::Destructive, rewrite).await
}
