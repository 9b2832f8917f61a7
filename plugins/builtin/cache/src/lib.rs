//! Deletes the keys in Redis that the setting `keys` names for a message.

use outboxd_payload_template::Template;
use outboxd_plugin::redis::{self, Write};
use outboxd_plugin::{Failure, Message, cancel, retry, setting, settings};

outboxd_plugin::raw_handler!(deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    if let Some((name, _)) = settings()?.iter().find(|(name, _)| name != "broker" && name != "keys")
    {
        return Err(retry(format!("unknown setting {name:?}; known: broker, keys"), None));
    }
    let broker = setting("broker")?;
    let templates = templates(&setting("keys")?).map_err(|why| retry(why, None))?;
    // Each key has its own write, since they may be on different nodes of a cluster.
    let mut writes = vec![];
    // A key that can't be filled in must not leave the others stale.
    let mut filled_in = Ok(());
    for (index, template) in templates.iter().enumerate() {
        match template.text(message) {
            Ok(key) => {
                writes.push(Write::new(format!("{}-{index}", message.id)).command(["UNLINK", &key]))
            }
            Err(why) => filled_in = Err(cancel(why)),
        }
    }
    redis::send_all(&broker, writes).into_iter().chain([filled_in]).collect()
}

fn templates(keys: &str) -> Result<Vec<Template>, String> {
    let parse = |key: &str| match key.trim() {
        "" => Err("setting `keys` has an empty key; separate the keys with commas".into()),
        key if key.contains('*') => {
            Err("setting `keys` has a *, but patterns are not supported; name each key".into())
        }
        key => Template::parse("keys", key),
    };
    keys.split(',').map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_would_delete_nothing_is_refused() {
        assert_eq!(templates("a:{key}, b:{payload.id}").unwrap().len(), 2);
        assert!(["", "a,,b", "product:*", "a:{kee}"].iter().all(|keys| templates(keys).is_err()));
    }
}
