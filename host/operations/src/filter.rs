//! The filters of the CLI, the API and the admin UI. Flags, URLs and JSON use the same names.
//!
//! [`Terms`] are the names and values as an operator typed them. They are parsed into a [`Filter`].
//!
//! With fan-out, a published message is an *event*, and each of its copies belongs to a
//! *recipient*. The key, the topic, the headers and the payload describe the event, so filters on
//! them also select its copies. The state, the cause, the plugin, the tenant and the endpoint
//! describe a recipient.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use outboxd_base::times;
use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{
    MessageId, Reason, Routing, State, TopicPattern, cause_matches, endpoint_topic, in_doubt,
};
use outboxd_store::{Copies, Search};
use uuid::Uuid;

/// The most terms of one search.
const TERMS_MAX: usize = 100;
/// The longest value. Bytes.
const VALUE_BYTES_MAX: usize = 4096;
/// The longest topic that can be paused, which is also the longest that MySQL stores. Bytes.
const TOPIC_BYTES_MAX: usize = 1000;
/// The length of a short ID. Hexadecimal digits.
pub const SHORT_ID_DIGITS: usize = 8;
/// The length of a full ID. Hexadecimal digits.
const FULL_ID_DIGITS: usize = 32;

/// Each filter's name, whether it can be repeated, and what it matches.
pub const FILTERS: [(&str, bool, &str); 17] = [
    (
        "text",
        false,
        "Text in the payload, key, dedup key, headers or last error, in any case, or a full or short ID. `payload.order=7` matches a field.",
    ),
    ("id", false, "An ID, or at least 8 of its first or last digits."),
    ("state", true, "`pending`, `processing`, `held`, `delivered` or `dead`."),
    ("topic", true, "The exact name of an event's topic, or of a topic of copies."),
    ("key", true, "The exact key of an event."),
    ("header", true, "A header as `NAME=VALUE`. A message must have all that you list."),
    (
        "reason",
        true,
        "The reason of the last failure, such as `retry`, `cancelled`, `expired` or `discarded`. `partial` matches messages that were delivered although a write failed.",
    ),
    ("cause", true, "The cause of the last failure, such as `503 from hooks.example.com`."),
    (
        "failed",
        false,
        "`true` matches dead letters and messages that wait for a retry, but not discarded messages.",
    ),
    (
        "since",
        false,
        "The earliest time of delivery, death or else publishing: `2h`, or in UTC `02:14` or `2026-11-30T02:14`.",
    ),
    ("until", false, "The end of the range that `since` starts, written the same way."),
    (
        "in_doubt",
        false,
        "`true` matches dead letters that may have arrived. Without it, redrives and replays skip them.",
    ),
    (
        "scheduled",
        false,
        "`true` matches messages that were published with a delay, and are not due yet.",
    ),
    (
        "captured",
        false,
        "`true` matches messages that count as delivered, but that `run --capture` only recorded.",
    ),
    ("plugin", true, "The name of the plugin that gets the message."),
    ("tenant", false, "The tenant whose endpoints get the message."),
    ("endpoint", true, "The ID of the endpoint that gets the message."),
];

/// Names and values as an operator typed them. A name may come more than once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms(Vec<(&'static str, String)>);

/// Unknown names are left out.
impl<N: AsRef<str>, V: AsRef<str>> FromIterator<(N, V)> for Terms {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let known = |name: &str| Terms::NAMES.into_iter().find(|known| *known == name);
        Terms(
            pairs
                .into_iter()
                .filter_map(|(name, value)| Some((known(name.as_ref())?, value.as_ref().into())))
                .collect(),
        )
    }
}

impl Terms {
    pub const NAMES: [&str; FILTERS.len()] = {
        let mut names = [""; FILTERS.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = FILTERS[index].0;
            index += 1;
        }
        names
    };

    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub fn values(&self, name: &str) -> Vec<&str> {
        self.pairs().filter(|(given, _)| *given == name).map(|(_, value)| value).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a copy of the terms in which `values` replace those of `name`.
    pub fn with(&self, name: &str, values: &[&str]) -> Terms {
        self.pairs()
            .filter(|(given, _)| *given != name)
            .chain(values.iter().map(|value| (name, *value)))
            .collect()
    }

    /// Returns whether the terms name a plugin, a tenant or an endpoint.
    pub fn names_recipient(&self) -> bool {
        self.pairs().any(|(name, _)| matches!(name, "plugin" | "tenant" | "endpoint"))
    }

    /// Parses the terms, which may name one of `plugins`. The error names the invalid one.
    pub fn filter(&self, plugins: &[Routing]) -> Result<Filter, String> {
        self.filter_at(times::now_ms(), plugins)
    }

    /// Parses the terms as of `now_ms`, from which times such as `2h` count back.
    pub fn filter_at(&self, now_ms: i64, plugins: &[Routing]) -> Result<Filter, String> {
        // A search for a key lists a delivered event once, and not again for each delivered copy.
        // Those copies match only if the terms ask about recipients.
        let is_about_recipients = self.names_recipient()
            || self.pairs().any(|(name, _)| matches!(name, "state" | "captured" | "reason"));
        let copies = if is_about_recipients { Copies::All } else { Copies::Undelivered };

        if self.0.len() > TERMS_MAX {
            return Err(format!("a search can have at most {TERMS_MAX} filters"));
        }
        let mut filter = Filter::default();
        filter.search.recipients.copies = copies;
        let checked_time = |name: &str, text: &str, parsed: Option<i64>| {
            let invalid = || {
                format!(
                    "{name} {text:?} is not a time; use 2h, or in UTC 02:14, 2026-11-30 or 2026-11-30T02:14"
                )
            };
            parsed.map(|ms| ms.clamp(Search::ALWAYS.start, Search::ALWAYS.end)).ok_or_else(invalid)
        };
        let since = self.values("since").pop();
        for (name, value) in self.pairs() {
            let search = &mut filter.search;
            if value.len() > VALUE_BYTES_MAX || value.contains('\0') {
                return Err(format!("{name} contains a NUL or more than {VALUE_BYTES_MAX} bytes"));
            }
            match name {
                "state" => search.states.extend(parse_list::<State>(value)?),
                "reason" => search.reasons.append(&mut parse_list(value)?),
                "topic" => search.topics.push(value.into()),
                "key" => search.keys.push(value.into()),
                // A message that the plugin only copied for its endpoints has the state `delivered`
                // too. Leave those topics out of a search for the plugin's deliveries.
                "plugin" if self.values("state") == [State::Delivered.as_str()] => {
                    search
                        .recipients
                        .topics
                        .extend(delivered_topics_of(find_plugin(value, plugins)?));
                }
                "plugin" => {
                    search.recipients.topics.extend(topics_of(find_plugin(value, plugins)?))
                }
                "endpoint" => search.recipients.endpoints.push(value.into()),
                // The cause of a message in doubt is `exhausted: TEXT` in full, but operators see
                // and type only the text.
                "cause" if in_doubt::is_in_doubt(Some(in_doubt::REASON.as_str()), Some(value)) => {
                    filter.causes.push(format!("{}: {value}", in_doubt::REASON.as_str()));
                }
                "cause" => filter.causes.push(value.into()),
                "header" => {
                    let (name, value) = value
                        .split_once('=')
                        .ok_or(format!("header {value:?} is not NAME=VALUE"))?;
                    if search.headers.insert(name.into(), value.into()).is_some() {
                        return Err(format!(
                            "header {name:?} is given twice; a message has one value for it"
                        ));
                    }
                }
                // The remaining filters cannot be repeated.
                _ if self.values(name).len() > 1 => {
                    return Err(format!("{name} is given twice; give it once"));
                }
                // An empty value usually comes from an unset variable.
                "tenant" if value.is_empty() => {
                    return Err("tenant is empty; give it a value".into());
                }
                "tenant" => {
                    search.headers.insert(TENANT_HEADER.into(), value.into());
                }
                "id" => filter.id = Some(value.parse()?),
                "failed" if value == "true" => search.failed = true,
                "in_doubt" if value == "true" => filter.in_doubt = true,
                "scheduled" if value == "true" => filter.scheduled = true,
                "captured" if value == "true" => filter.captured = true,
                "failed" | "in_doubt" | "scheduled" | "captured" => {
                    return Err(format!(
                        "{name} {value:?} is not supported; use {name}=true or omit it"
                    ));
                }
                "since" => {
                    search.time_ms.start =
                        checked_time(name, value, times::parse_moment(value, now_ms))?
                }
                "until" => {
                    search.time_ms.end =
                        checked_time(name, value, times::parse_range_end(value, since, now_ms))?
                }
                // Only `text` is left.
                _ if value.trim().is_empty() => {
                    return Err("the text to search for is empty".into());
                }
                _ => search.text = Some(value.trim().into()),
            }
        }
        if filter.search.time_ms.is_empty() {
            let [since, until] =
                [filter.search.time_ms.start, filter.search.time_ms.end].map(times::moment);
            return Err(format!("since must be before until, but they are {since} and {until}"));
        }

        filter.add_implied_conditions();
        Ok(filter)
    }
}

/// Finds a plugin by its name. The error lists the known plugins.
pub fn find_plugin<'a>(name: &str, plugins: &'a [Routing]) -> Result<&'a Routing, String> {
    plugins.iter().find(|plugin| plugin.plugin == name).ok_or_else(|| {
        let names = Vec::from_iter(plugins.iter().map(|plugin| plugin.plugin.as_str())).join(", ");
        let known = if names.is_empty() {
            "the plugin directory has no valid one".into()
        } else {
            format!("the plugins are {names}")
        };
        format!("there is no plugin {name:?}; {known}")
    })
}

/// Returns the topics that a plugin handles. For the subscriber `lake`, the pattern `lake/*`
/// replaces topics such as `lake/orders.paid`, because it may have subscribed to other topics in
/// the past.
pub(crate) fn topics_of(plugin: &Routing) -> Vec<TopicPattern> {
    let mut topics = plugin.topics.clone();
    let is_subscriber = !plugin.subscriptions.is_empty();
    if is_subscriber {
        let all_copies = TopicPattern::Prefix(plugin.topic_of_copy(""));
        topics.retain(|pattern| !all_copies.matches(&pattern.to_string()));
        topics.push(all_copies);
    }
    topics
}

/// Like [`topics_of`], but without the topics whose messages the plugin only copies for its
/// endpoints.
pub(crate) fn delivered_topics_of(plugin: &Routing) -> Vec<TopicPattern> {
    let has_endpoints = plugin.tenant.is_some();
    if !has_endpoints {
        return topics_of(plugin);
    }
    // The plugin `hooks` really delivers only `hooks/@endpoints`. If it used to be called `old`, it
    // may also own `old/@endpoints`. So collect its names from the part of each topic before the
    // `/`.
    let names = plugin
        .topics
        .iter()
        .filter_map(|pattern| Some(pattern.to_string().split_once('/')?.0.to_owned()));
    let topics = BTreeSet::from_iter(names.map(|name| endpoint_topic(&name)));
    topics.into_iter().filter(|topic| plugin.owns(topic)).map(TopicPattern::Exact).collect()
}

/// Checks a topic before it is paused. A pause applies to one exact name, so a pattern would pause
/// nothing.
pub fn check_pausable(topic: &str) -> Result<(), String> {
    if topic.is_empty() || topic.len() > TOPIC_BYTES_MAX {
        return Err(format!(
            "the topic has {} bytes, but must have 1 to {TOPIC_BYTES_MAX}",
            topic.len()
        ));
    }
    if topic.contains('*') {
        return Err(format!(
            "{topic:?} is a pattern; name one topic, as \"outboxd stats\" shows it, or pause its plugin"
        ));
    }
    Ok(())
}

/// Parses a comma-separated list.
fn parse_list<T: FromStr<Err = String>>(list: &str) -> Result<Vec<T>, String> {
    list.split(',').map(|word| word.trim().parse()).collect()
}

impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms: Vec<String> =
            self.pairs().map(|(name, value)| format!("{name} {value:?}")).collect();
        f.write_str(&if terms.is_empty() { "all topics".into() } else { terms.join(", ") })
    }
}

pub const UNDELIVERED: [State; 4] = [State::Pending, State::Processing, State::Held, State::Dead];

/// Parsed [`Terms`]. The database evaluates `search`, and `find.rs` evaluates the other fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    pub search: Search,
    pub id: Option<IdPart>,
    pub causes: Vec<String>,
    /// Matches only messages that were redriven and have had no attempt since.
    pub redriven: bool,
    /// Matches only messages in doubt.
    pub in_doubt: bool,
    /// Matches only messages that wait for the end of their delay.
    pub scheduled: bool,
    /// Matches only messages whose delivery was captured.
    pub captured: bool,
}

impl From<Search> for Filter {
    fn from(search: Search) -> Self {
        Filter { search, ..Filter::default() }
    }
}

impl Filter {
    pub fn takes_cause(&self, cause: &str) -> bool {
        self.causes.is_empty() || self.causes.iter().any(|wanted| cause_matches(wanted, cause))
    }

    /// Narrows the filter to `states`. Returns `None` if it matches none of them.
    pub fn within(mut self, states: &[State]) -> Option<Filter> {
        self.search.states =
            states.iter().copied().filter(|state| self.search.takes(*state)).collect();
        if self.search.states.is_empty() { None } else { Some(self) }
    }

    /// Adds the conditions that follow from the others. Naming the states lets the database use the
    /// small indexes of those states.
    fn add_implied_conditions(&mut self) {
        let search = &mut self.search;
        if !self.causes.is_empty() {
            search.failed = true;
        }
        if !search.states.is_empty() {
            return;
        }
        if self.in_doubt {
            search.states = vec![State::Dead];
        } else if self.captured {
            search.states = vec![State::Delivered];
        } else if self.scheduled {
            search.states = vec![State::Pending, State::Held];
        } else if search.reasons == [Reason::Partial] && !search.failed {
            search.states = vec![State::Delivered];
        } else if search.failed
            || (!search.reasons.is_empty() && !search.reasons.contains(&Reason::Partial))
        {
            // Only undelivered messages can have failed.
            search.states = UNDELIVERED.into();
        }
    }

    /// Returns the same filter with another search, which gets its conditions on recipients.
    pub fn with(&self, search: Search) -> Filter {
        let recipients = self.search.recipients.clone();
        Filter { search: Search { recipients, ..search }, ..self.clone() }
    }
}

/// A message's full ID, or some of its first or last hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdPart {
    value: u128,
    digits: usize,
}

impl FromStr for IdPart {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let full_id = text.parse::<Uuid>().map(|id| id.simple().to_string());
        let hex = full_id.unwrap_or_else(|_| text.trim().replace(['-', '…'], ""));
        match u128::from_str_radix(&hex, 16) {
            // `from_str_radix` accepts a leading `+`, which is not a digit.
            Ok(value)
                if (SHORT_ID_DIGITS..=FULL_ID_DIGITS).contains(&hex.len())
                    && !hex.starts_with('+') =>
            {
                Ok(IdPart { value, digits: hex.len() })
            }
            _ => Err(format!(
                "{text:?} is not the id of a message, nor its first or last {SHORT_ID_DIGITS} digits or more"
            )),
        }
    }
}

impl IdPart {
    /// Returns the ID if all of its digits were given.
    pub fn whole(&self) -> Option<MessageId> {
        (self.digits == FULL_ID_DIGITS).then_some(MessageId(Uuid::from_u128(self.value)))
    }

    /// Returns the range of the IDs that start with these digits.
    pub fn as_start(&self) -> RangeInclusive<Uuid> {
        let missing_bits = 4 * (FULL_ID_DIGITS - self.digits);
        let first = self.value << missing_bits;
        let last = first | ((1 << missing_bits) - 1);
        Uuid::from_u128(first)..=Uuid::from_u128(last)
    }

    /// Formats the digits as the end of an ID, with the hyphens that a UUID has there.
    pub fn as_end(&self) -> String {
        // A UUID has 36 characters, with a hyphen before its last 12, 16, 20 and 24 digits.
        let hyphens =
            [12, 16, 20, 24].into_iter().filter(|position| self.digits > *position).count();
        Uuid::from_u128(self.value).to_string().split_off(36 - self.digits - hyphens)
    }
}

impl fmt::Display for IdPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:01$x}", self.value, self.digits)
    }
}
