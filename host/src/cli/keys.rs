//! `outboxd keys`: lists, skips and resumes the keys of topics that are ordered or limited by key.

use anyhow::bail;
use outboxd_admin::operations::endpoints::tenants_of_keys;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::{self, OperationError};

use outboxd_store::{Changed, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary};

use super::args::{KeysArgs, KeysCommand};
use super::change::{self, Effect};
use super::options::Global;
use super::outbox;
use super::settings::parse_argument;
use super::{output, user};

pub async fn keys(global: &Global, args: KeysArgs) -> anyhow::Result<()> {
    match args.command {
        Some(KeysCommand::Skip { topic, keys, message }) => {
            return skip(global, &topic, &keys, message).await;
        }
        Some(KeysCommand::Resume { topic, keys }) => return resume(global, &topic, &keys).await,
        None => {}
    }
    let state = args.state.as_deref().map(parse_argument::<KeyState>).transpose()?;
    let filter = KeyFilter { topic: args.topic, state };
    let mut outboxes = outbox::open_all(global).await?;
    // One more than the limit shows whether there are more keys.
    let mut keys = outboxes.keys(&filter, args.limit.saturating_add(1)).await?;
    // The key of a webhook is its endpoint's ID, so the table adds the endpoint's tenant.
    if !args.json
        && let Some(store) = outbox::single_store(&outboxes)
    {
        let tenants =
            tenants_of_keys(store, &Vec::from_iter(keys.iter().map(|key| key.item.clone()))).await;
        for key in keys.iter_mut().map(|key| &mut key.item.key) {
            if let Some(tenant) = tenants.get(key.as_str()) {
                *key = format!("{key} ({tenant})");
            }
        }
    }
    outbox::note_unavailable(&outboxes.unavailable);
    let header =
        ["topic", "key", "state", "since", "due in", "behind", "message", "reason", "error"];
    output::named_list("keys", keys, args.limit, args.json, &header, row)
}

/// Skips each key, and fails at the end if any of them was not changed.
async fn skip(
    global: &Global,
    topic: &str,
    keys: &[String],
    expected: Option<IdPart>,
) -> anyhow::Result<()> {
    let store = change::open_store(global, Effect::Reversible).await?.admin;
    let expected = match expected {
        Some(part) => Some(
            operations::find::one(&*store, &part).await?.map_err(|why| anyhow::anyhow!("{why}"))?,
        ),
        None => None,
    };
    let by_expected = expected.map(|id| format!(" by {id}")).unwrap_or_default();
    let mut failures = Vec::new();
    for key in keys {
        let name = format!("key {key:?} of topic {topic:?}");
        match operations::keys::skip(&*store, &user::operator(), topic, key, expected).await {
            Ok(Some(id)) => {
                output::line(format!("{name} is unblocked; the dead letter {id} stays dead"))
            }
            Ok(None) => failures.push(format!("{name} is not blocked{by_expected}")),
            Err(OperationError::Conflict(why)) => failures.push(why),
            Err(error) => return Err(change::command_error(error)),
        }
    }
    if failures.is_empty() { Ok(()) } else { bail!(failures.join("; ")) }
}

/// Resumes each key, and fails at the end if any of them was not changed.
async fn resume(global: &Global, topic: &str, keys: &[String]) -> anyhow::Result<()> {
    let store = change::open_store(global, Effect::Reversible).await?.admin;
    let mut failures = Vec::new();
    for key in keys {
        let name = format!("key {key:?} of topic {topic:?}");
        match operations::keys::resume(&*store, &user::operator(), topic, key).await? {
            Changed::Yes => output::line(format!("{name} is resumed")),
            Changed::No => failures.push(format!("{name} is neither paused nor waiting")),
        }
    }
    if failures.is_empty() { Ok(()) } else { bail!(failures.join("; ")) }
}

fn row(key: &KeySummary) -> Vec<String> {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    vec![
        key.topic.clone(),
        key.key.clone(),
        key.state.clone(),
        output::relative(key.since_ms),
        key.due_in_ms.map(output::span).unwrap_or_default(),
        format_depth(key.depth),
        output::message_id(&text(&key.head)),
        text(&key.reason),
        text(&key.error),
    ]
}

/// Formats the length of a key's queue, which is only counted up to [`KEY_DEPTH_MAX`].
fn format_depth(depth: u64) -> String {
    if depth < KEY_DEPTH_MAX { depth.to_string() } else { format!("{KEY_DEPTH_MAX} or more") }
}
