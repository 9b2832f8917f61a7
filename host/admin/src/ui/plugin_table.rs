//! The table of plugins, with each plugin's topics in collapsible rows below it.
//!
//! Fan-out only copies a message for its subscribers or endpoints, and is not counted as a
//! delivery. So a topic whose messages are only fanned out gets no row unless it needs attention.

use std::cmp::Reverse;

use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_core::{CopyTopic, Routing};
use outboxd_plugin::PluginInfo;
use outboxd_store::Period;

use super::chart::sparkline;
use super::context::{post_form, url};
use super::layout::{hidden, link, text};
use super::plugins;
use crate::operations::activity::Activity;
use crate::operations::format::{counted, number};
use crate::topics::Topic;

/// The columns: the value of the parameter `sort`, and the heading.
const COLUMNS: [(&str, &str); 6] = [
    ("topic", "Name"),
    ("waiting", "Waiting"),
    ("dead", "Dead"),
    ("delivered", "Delivered"),
    ("failed", "Failed"),
    ("wait", "Longest wait"),
];

/// A topic that is only fanned out gets a row if its messages have waited this long. Milliseconds.
const SLOW_FAN_OUT_MS: u64 = 10_000;

/// A plugin with its topics.
pub struct PluginGroup<'a> {
    pub plugin: &'a PluginInfo,
    pub is_paused: bool,
    pub topics: Vec<Topic>,
}

/// Where a topic's row is shown. A standalone row includes the last error and the parked notice,
/// which are otherwise in the plugin's row.
#[derive(Clone, Copy)]
enum RowKind {
    Standalone,
    BelowPlugin,
}

/// The data and settings that all rows share.
pub struct Table<'a> {
    /// The attempts over time, not including fan-out.
    pub activity: &'a Activity,
    /// Which topics each running plugin owns or subscribes to.
    pub routing: &'a [Routing],
    pub period: Period,
    /// The path of the page.
    pub path: &'a str,
    pub sort: Option<&'a str>,
}

impl Table<'_> {
    /// Moves the topics that a plugin handles out of `topics`.
    pub fn take_topics_of(&self, plugin: &str, topics: &mut Vec<Topic>) -> Vec<Topic> {
        let routing = self.routing.iter().find(|routing| routing.plugin == plugin);
        topics
            .extract_if(.., |topic| routing.is_some_and(|routing| routing.owns(&topic.stats.topic)))
            .collect()
    }

    /// Shows the plugins, and then `others`, the topics without a plugin. Both keep their order
    /// unless `sort` names a column.
    pub fn render_plugins(&self, mut groups: Vec<PluginGroup<'_>>, others: Vec<Topic>) -> Html {
        match self.sort {
            Some("topic") => groups.sort_by_key(|group| group.plugin.name.as_str()),
            Some(column) => {
                groups.sort_by_key(|group| Reverse(self.column_value(column, &group.topics)))
            }
            None => {}
        }
        self.with_header(html! {
            @for group in groups { (self.plugin_rows(group)) }
            tbody { @for topic in &self.visible_topics(others) { (self.topic_row(topic, None, RowKind::Standalone)) } }
        })
    }

    /// Shows one plugin's topics.
    pub fn render_topics(
        &self,
        PluginGroup { plugin, topics, is_paused }: PluginGroup<'_>,
    ) -> Html {
        self.with_header(
            html! { tbody { @for topic in &self.visible_topics(topics) { (self.topic_row(topic, Some((plugin, is_paused)), RowKind::Standalone)) } } },
        )
    }

    /// Links to this page, sorted by the column `sort`.
    fn sort_link(&self, sort: Option<&str>) -> String {
        link(self.path, &[("period", Some(self.period.as_str())), ("sort", sort)])
    }

    /// Wraps the rows in the table.
    fn with_header(&self, bodies: Html) -> Html {
        html! {
            table.topics aria-labelledby="plugins" {
                thead { tr {
                    @for (column, name) in COLUMNS { (self.heading(column, name)) }
                    th scope="col" { span.unseen { "Actions" } }
                } }
                (bodies)
            }
        }
    }

    /// Shows a column's heading. A click sorts by the column, and a second click removes the
    /// sorting.
    fn heading(&self, column: &str, name: &str) -> Html {
        let is_sorted = self.sort == Some(column);
        let direction = if column == "topic" { "ascending" } else { "descending" };
        let sort_after_click = if is_sorted { None } else { Some(column) };
        html! {
            th scope="col" aria-sort=[is_sorted.then_some(direction)] {
                a href=(url(format!("{}#plugins", self.sort_link(sort_after_click)))) { (name) }
            }
        }
    }

    /// Sorts topics, and leaves out those that are only fanned out, unless they need attention.
    fn visible_topics(&self, mut topics: Vec<Topic>) -> Vec<Topic> {
        topics.retain(|topic| {
            let stats = &topic.stats;
            let needs_attention =
                stats.dead_letters() > 0 || stats.oldest_due_ms > Some(SLOW_FAN_OUT_MS);
            !self.is_only_fanned_out(&stats.topic) || needs_attention || stats.paused
        });
        match self.sort {
            Some("topic") => topics.sort_by(|a, b| a.stats.topic.cmp(&b.stats.topic)),
            Some(column) => topics.sort_by_key(|topic| {
                Reverse(self.column_value(column, std::slice::from_ref(topic)))
            }),
            None => {}
        }
        topics
    }

    fn is_only_fanned_out(&self, topic: &str) -> bool {
        match self.routing.iter().find(|plugin| plugin.owns(topic)) {
            // A plugin for endpoints delivers only its endpoint copies, and fans out its other
            // topics.
            Some(owner) => {
                let delivers_to_endpoints = owner.tenant.is_some();
                delivers_to_endpoints && !CopyTopic::is_for_endpoints(topic)
            }
            None => self.routing.iter().any(|plugin| plugin.subscribes_to(topic)),
        }
    }

    /// Returns a column's value for these topics together.
    fn column_value(&self, column: &str, topics: &[Topic]) -> u64 {
        let counts = topics.iter().map(|topic| &topic.stats);
        match column {
            "waiting" => counts.map(|stats| stats.live().saturating_sub(stats.scheduled)).sum(),
            "dead" => counts.map(|stats| stats.dead_letters()).sum(),
            "wait" => counts.filter_map(|stats| stats.oldest_due_ms).max().unwrap_or(0),
            // "delivered" and "failed" are totals over the period.
            _ => self.column_curve(column, topics).iter().sum::<i64>().unsigned_abs(),
        }
    }

    /// Returns the points of a column's sparkline for these topics together, if it has one.
    fn column_curve(&self, column: &str, topics: &[Topic]) -> Vec<i64> {
        let activities =
            topics.iter().filter_map(|topic| self.activity.topics.get(&topic.stats.topic));
        let curves = activities.map(|activity| match column {
            "delivered" => activity.delivered.clone(),
            "failed" => activity.failed.clone(),
            "wait" => activity.waited_ms.clone(),
            _ => Vec::new(),
        });
        // Combine the curves point by point: waits by their maximum, and counts by their sum.
        let combine =
            |a: i64, b: i64| if column == "wait" { a.max(b) } else { a.saturating_add(b) };
        curves
            .reduce(|total, curve| {
                total.into_iter().zip(curve).map(|(a, b)| combine(a, b)).collect()
            })
            .unwrap_or_default()
    }

    fn plugin_rows(&self, PluginGroup { plugin, is_paused, topics }: PluginGroup<'_>) -> Html {
        let cells = self.cells("plugin", &plugin.name, &topics);
        let error = plugin.error.clone().or_else(|| topics.iter().find_map(last_error).cloned());
        let scheduled = topics.iter().map(|topic| topic.stats.scheduled).sum();
        let topics = self.visible_topics(topics);
        let has_blocked_keys = topics.iter().any(|topic| topic.stats.blocked_keys > 0);
        // A paused plugin pauses all of its topics, and its own row already says so.
        let has_paused_topic = !is_paused && topics.iter().any(|topic| topic.stats.paused);
        html! {
            tbody.plugin {
                tr {
                    th scope="rowgroup" {
                        (plugins::title(plugin, is_paused, None))
                        @if !topics.is_empty() {
                            " " details id={ "topics-of-" (plugin.name) } open[has_blocked_keys || has_paused_topic] { summary { (counted(topics.len() as u64, "topic")) } }
                        }
                        @if plugin.state == "parked" { (parked_notice()) }
                        (scheduled_link("plugin", &plugin.name, scheduled))
                        @if let Some(error) = error { p.hint.clip { (text(&error, 200)) } }
                    }
                    (cells)
                    td { @if plugin.is_live() || is_paused { (pause_button("plugin", &plugin.name, is_paused, &self.sort_link(self.sort))) } }
                }
                @for topic in &topics { (self.topic_row(topic, Some((plugin, is_paused)), RowKind::BelowPlugin)) }
            }
        }
    }

    /// Shows one topic. `plugin` is its plugin, and whether that is paused.
    fn topic_row(&self, topic: &Topic, plugin: Option<(&PluginInfo, bool)>, kind: RowKind) -> Html {
        let is_standalone = matches!(kind, RowKind::Standalone);
        let is_plugin_paused = plugin.is_some_and(|(_, is_paused)| is_paused);
        let plugin = plugin.map(|(plugin, _)| plugin);
        let stats = &topic.stats;
        let page_link = |path: &str, state: &str| {
            url(link(path, &[("topic", Some(&stats.topic)), ("state", Some(state))]))
        };
        let error = if is_standalone { last_error(topic) } else { None };
        // The topic of a plugin's copies starts with the plugin's name, which needn't be repeated.
        let own_copies = CopyTopic::parse(&stats.topic)
            .filter(|copies| plugin.is_some_and(|plugin| plugin.name == copies.plugin()));
        let name = match own_copies {
            Some(CopyTopic::Endpoints { .. }) => "Customer endpoints",
            Some(CopyTopic::Subscriber { original, .. }) => original,
            None => &stats.topic,
        };
        html! {
            tr.topic {
                th scope="row" {
                    a.title href=(url(link("/messages", &[("topic", Some(&stats.topic))]))) { (text(name, 200)) }
                    @if stats.paused && !is_plugin_paused { p.problem { "Paused: messages wait until you resume it." } }
                    @if topic.parked && is_standalone { (parked_notice()) }
                    @if topic.is_estimate { p.hint { "The outbox is large, so some counts are estimates." } }
                    @if topic.unrouted && stats.live() > 0 { p.problem { "Unrouted: no plugin of this relay handles this topic." } }
                    @for (count, state) in [(stats.blocked_keys, "blocked"), (stats.resting_keys, "paused")] {
                        @if count > 0 { p { a href=(page_link("/keys", state)) { (counted(count, &format!("{state} key"))) } } }
                    }
                    (scheduled_link("topic", &stats.topic, stats.scheduled))
                    @if let Some(error) = error { p.hint.clip { "Last error: " (text(error, 200)) } }
                }
                (self.cells("topic", &stats.topic, std::slice::from_ref(topic)))
                td { @if !is_plugin_paused { (pause_button("topic", &stats.topic, stats.paused, &self.sort_link(self.sort))) } }
            }
        }
    }

    /// Shows the numeric cells of a row. Each links to a page that is filtered by the row's topic
    /// or plugin. `kind` is `topic` or `plugin`, and `row_name` is its name.
    fn cells(&self, kind: &str, row_name: &str, topics: &[Topic]) -> Html {
        let page_link = |path: &str, parameter: &str, value: &str| {
            link(path, &[(kind, Some(row_name)), (parameter, Some(value))])
        };
        // The link and the sparkline's colour, for each of `COLUMNS` after the name.
        let links = [
            (page_link("/messages", "state", "pending,processing,held"), ""),
            (page_link("/messages", "state", "dead"), ""),
            (page_link("/messages", "state", "delivered"), "good"),
            (page_link("/failures", "period", self.period.as_str()), "bad"),
            (page_link("/messages", "state", "pending"), "warn"),
        ];
        let is_uncounted = topics.iter().any(|topic| !topic.is_counted);
        html! {
            @for ((column, name), (page, colour)) in COLUMNS[1..].iter().zip(links) {
                @let value = self.column_value(column, topics);
                td data-name=(name) {
                    (sparkline(&self.column_curve(column, topics), colour))
                    @if value == 0 {
                        span.figure.hint { @if is_uncounted && matches!(*column, "waiting" | "dead") { "?" } @else { "0" } }
                    } @else {
                        a.figure.bad[*column == "dead"] href=(url(page)) {
                            @if *column == "wait" { (span(value)) } @else { (number(value)) }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the topic's last error, if it still has unfinished messages or dead letters.
fn last_error(topic: &Topic) -> Option<&String> {
    let has_undelivered = topic.stats.live() + topic.stats.dead_letters() > 0;
    if has_undelivered { topic.stats.last_error.as_ref() } else { None }
}

fn parked_notice() -> Html {
    html! { p.problem { "Parked: its plugin keeps failing. New messages are still tried, and failed ones wait without using attempts." } }
}

/// Shows the button that pauses or resumes a topic or a plugin. `kind` is `topic` or `plugin`.
pub fn pause_button(kind: &str, name: &str, is_paused: bool, back: &str) -> Html {
    let (action, word) = if is_paused { ("resume", "Resume") } else { ("pause", "Pause") };
    let content = html! {
        (hidden(kind, name))
        (hidden("back", back))
        button { (word) span.unseen { " " (text(name, 200)) } }
    };
    post_form(&format!("/do/{kind}s/{action}"), "", content)
}

/// `kind` is `topic` or `plugin`.
fn scheduled_link(kind: &str, name: &str, count: u64) -> Html {
    let page = link("/messages", &[(kind, Some(name)), ("scheduled", Some("true"))]);
    html! { @if count > 0 { p { a href=(url(page)) { (number(count)) " scheduled for later" } } } }
}
