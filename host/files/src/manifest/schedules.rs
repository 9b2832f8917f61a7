//! Parses a manifest's `[schedule]`, and its named schedules such as `[schedule.nightly]`.

use outboxd_base::schedule::{Schedule, Timetable};
use outboxd_base::toml_reader::Reader;
use outboxd_core::TopicPattern;

/// The keys of a schedule. Any other table inside `[schedule]` is a named schedule.
const KEYS: [&str; 6] = ["cron", "timezone", "topic", "payload", "expires", "outbox"];
const SCHEDULES_MAX: usize = 100;
const PAYLOAD_BYTES_MAX: u64 = 64 << 10;

/// Reads the schedules of `plugin`. They may publish to the topics that it owns, or that
/// `grants.publish` lists.
pub(super) fn read(
    root: &Reader,
    plugin: &str,
    owned: &[TopicPattern],
    granted: &[TopicPattern],
) -> Vec<Schedule> {
    let Some(table) = root.table("schedule") else { return vec![] };
    // Mark the keys as known, so that an error about a misspelt key can suggest them.
    KEYS.iter().for_each(|key| table.skip(key));
    let named: Vec<_> = table
        .keys()
        .into_iter()
        .filter(|key| table.is_table(key) && !KEYS.contains(&key.as_str()))
        .collect();
    if named.len() > SCHEDULES_MAX {
        root.error(
            "schedule",
            format!("has {} schedules; the limit is {SCHEDULES_MAX}", named.len()),
        );
    }
    let mut schedules = vec![];
    let has_unnamed_schedule = KEYS.iter().any(|key| table.has(key));
    if has_unnamed_schedule {
        schedules.extend(read_schedule(&table, plugin.to_owned(), owned, granted));
    }
    for name in named {
        schedules.extend(read_schedule(
            &table.section(&name),
            format!("{plugin}/{name}"),
            owned,
            granted,
        ));
    }
    schedules
}

fn read_schedule(
    table: &Reader,
    name: String,
    owned: &[TopicPattern],
    granted: &[TopicPattern],
) -> Option<Schedule> {
    let timetable = timetable(table);
    let topic = topic(table, owned, granted);
    let payload = table.string("payload");
    let expires = table.duration("expires");
    if expires.is_some_and(|expires| expires.as_secs() == 0) {
        table.error("expires", "must be at least 1s");
    }
    let outbox = table.string("outbox");
    let is_outbox_name = |name: &str| {
        name.split('/').all(|part| !part.is_empty())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte))
    };
    if let Some(name) = outbox.as_ref().filter(|name| !is_outbox_name(name)) {
        table.error(
            "outbox",
            format!("{name:?} is not a name; write that of an outbox or of an entry in [outboxes]"),
        );
    }
    let schedule =
        Schedule { name, timetable: timetable?, topic: topic?, payload, expires, outbox };
    // Check a sample tick as any published message is checked, and reword the error for a schedule:
    // a tick has its own limit for the payload, and its key is the schedule's name.
    if let Err(why) = schedule.message(0).check(PAYLOAD_BYTES_MAX) {
        let why = why
            .replace("of payload_max", "that a schedule may have")
            .replace("the key", "the schedule's name");
        table.error(if why.contains("payload") { "payload" } else { "topic" }, why);
    }
    Some(schedule)
}

fn timetable(table: &Reader) -> Option<Timetable> {
    let cron = table.string("cron");
    let zone = table.string("timezone");
    if !table.has("cron") {
        table.error("cron", "is missing; add an expression such as \"0 3 * * *\"");
    }
    let timetable = Timetable::parse(&cron?).map_err(|why| table.error("cron", why)).ok()?;
    if let Some(why) = timetable.overlong_step() {
        table.error("cron", why);
    }
    timetable
        .in_zone(zone.as_deref().unwrap_or("UTC"))
        .map_err(|why| table.error("timezone", why))
        .ok()
}

fn topic(table: &Reader, owned: &[TopicPattern], granted: &[TopicPattern]) -> Option<String> {
    let first_exact =
        owned.iter().find(|topic| matches!(topic, TopicPattern::Exact(_))).map(ToString::to_string);
    let why = match table.string("topic").or(first_exact) {
        None => "is missing, and `topics` has no exact topic to use instead; add it".into(),
        Some(topic) if topic.contains('*') => format!("{topic:?} is a pattern; name one topic"),
        Some(topic) if owned.iter().chain(granted).any(|pattern| pattern.matches(&topic)) => {
            return Some(topic);
        }
        Some(topic) => format!(
            "{topic:?} is not this plugin's topic; add it to `topics` or to [grants] publish"
        ),
    };
    table.error("topic", why);
    None
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;

    #[test]
    fn schedules_are_named_after_their_plugin_and_default_to_its_topic_in_utc() {
        let manifest = parse(
            "topics = [\"a.*\", \"report\"]\ngrants.publish = [\"tick\"]\n[schedule]\ncron = \"@daily\"\n\
             [schedule.east]\ncron = \"0 3 * * *\"\ntimezone = \"asia/tokyo\"\ntopic = \"a.b\"\n\
             [schedule.all]\ncron = \"@hourly\"\ntopic = \"tick\"\npayload = '[1.0]'\n",
        )
        .unwrap();

        let described = manifest.schedules.iter().map(|schedule| {
            format!(
                "{} {} {} {}",
                schedule.name,
                schedule.timetable,
                schedule.topic,
                schedule.message(0).payload
            )
        });

        assert_eq!(
            described.collect::<Vec<_>>(),
            [
                r#"shop @daily (UTC) report {"schedule":"shop","scheduled_at":"1970-01-01T00:00:00+00:00"}"#,
                "shop/all @hourly (UTC) tick [1.0]",
                r#"shop/east 0 3 * * * (Asia/Tokyo) a.b {"schedule":"shop/east","scheduled_at":"1970-01-01T09:00:00+09:00"}"#,
            ]
        );
    }

    #[test]
    fn a_mistake_in_a_schedule_is_one_error_with_its_line() {
        let daily = "[schedule]\ncron = \"@daily\"";
        for (text, start) in [
            ("[schedule]\ntimezone = \"UTC\"".into(), "1: schedule.cron: is missing"),
            (
                "[schedule.a]\ncron = \"0 25 * * *\"".into(),
                "2: schedule.a.cron: \"0 25 * * *\" is not a valid",
            ),
            (
                format!("{daily}\ntimezone = \"Mars\""),
                "3: schedule.timezone: \"Mars\" is not a known time zone",
            ),
            (
                format!("{daily}\ntime_zone = \"UTC\""),
                "3: unknown key \"time_zone\" in [schedule]; did you mean",
            ),
            (
                format!("{daily}\ntopic = \"payments\""),
                "3: schedule.topic: \"payments\" is not this plugin's",
            ),
            (format!("{daily}\npayload = \"{{\""), "3: schedule.payload: the payload is not JSON"),
            (format!("{daily}\npayload = {{ a = 1 }}"), "3: schedule.payload: "),
            (
                format!("{daily}\noutbox = \"tenants/*\""),
                "3: schedule.outbox: \"tenants/*\" is not a name",
            ),
            (format!("{daily}\nexpires = \"0s\""), "3: schedule.expires: must be at least 1s"),
            (format!("subscribe = [\"orders\"]\n{daily}"), "2: schedule.topic: is missing"),
            (
                format!("topics = [\"a.*\"]\n{daily}\ntopic = \"a.*\""),
                "4: schedule.topic: \"a.*\" is a pattern",
            ),
        ] {
            let errors = parse(&text).unwrap_err();

            assert!(
                errors.len() == 1 && errors[0].starts_with(&format!("shop.toml:{start}")),
                "{text}: {errors:?}"
            );
        }
    }
}
