//! `outboxd keys`: lists, skips and resumes the keys of topics that are ordered or limited by key.

use anyhow::bail;
use outboxd_admin::operations::actor::Switch;
use outboxd_admin::operations::endpoints::tenants_of_keys;
use outboxd_store::{Changed, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary};

use super::args::{KeysArgs, KeysCommand};
use super::change::{self, Effect};
use super::options::Global;
use super::outbox;
use super::settings::parse_argument;
use super::{output, user};

pub async fn keys(global: &Global, args: KeysArgs) -> anyhow::Result<()> {
    match args.command {
        Some(KeysCommand::Skip { topic, keys }) => {
            return change_keys(
                global,
                &topic,
                &keys,
                Switch::Skip,
                "is unblocked; the dead letter stays dead",
                "is not blocked",
            )
            .await;
        }
        Some(KeysCommand::Resume { topic, keys }) => {
            return change_keys(
                global,
                &topic,
                &keys,
                Switch::ResumeKey,
                "is resumed",
                "is neither paused nor waiting",
            )
            .await;
        }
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

/// Skips or resumes each key, and fails at the end if any of them was not changed. `if_changed` and
/// `if_unchanged` complete the sentence that is printed about a key.
async fn change_keys<'a>(
    global: &Global,
    topic: &str,
    keys: &'a [String],
    action: fn(&'a str) -> Switch<'a>,
    if_changed: &str,
    if_unchanged: &str,
) -> anyhow::Result<()> {
    let store = change::open_store(global, Effect::Reversible).await?.admin;
    let mut failures = Vec::new();
    for key in keys {
        // `switches` makes the change, and records it in the audit log.
        match user::operator().switches(&*store, topic, action(key)).await? {
            Changed::Yes => output::line(format!("key {key:?} of topic {topic:?} {if_changed}")),
            Changed::No => failures.push(format!("key {key:?} of topic {topic:?} {if_unchanged}")),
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
