//! `outboxd messages repair`: corrects a dead letter's payload and redrives it.

use std::path::PathBuf;

use clap::Args;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::repair;
use outboxd_core::MessageId;
use outboxd_store::OutboxAdmin;

use super::change::{self, Effect};
use super::options::Global;
use super::publish::read_payload;
use super::{output, settings, user};

#[derive(Debug, Args)]
pub struct RepairArgs {
    /// ID of the dead letter, or its first or last 8 digits
    id: IdPart,
    /// The whole corrected payload as JSON
    #[arg(long, value_name = "JSON", required_unless_present = "file")]
    payload: Option<String>,
    /// File with the corrected payload, or with the bytes of a binary one; "-" reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    file: Option<PathBuf>,
}

pub async fn repair(global: &Global, args: RepairArgs) -> anyhow::Result<()> {
    let (_, payload) =
        read_payload(&args.payload, &args.file, settings::load_for_command(global)?.payload_max)?;
    let repair = async |store: &dyn OutboxAdmin, ids: Vec<MessageId>| {
        let repaired = repair::repair(store, &user::operator(), ids[0], &payload)
            .await
            .map_err(change::command_error)?;
        output::line(format!("message {} was repaired and will be retried", ids[0]));
        repaired.warnings.iter().for_each(|warning| output::note(warning));
        Ok(())
    };
    change::for_message_ids(global, Effect::Destructive, &[args.id], repair).await
}
