//! The panel at the top of the overview: whether the relay is healthy, and if not, each problem
//! with a link to its details.

use maud::{Html, html};

use super::context::url;
use super::layout::text;
use crate::problems::{RelayProblem, Severity};

/// The most problems that are listed, not counting those of topics.
const PROBLEMS_MAX: usize = 50;
/// The most problems of topics that are listed. It is lower, because the table of plugins shows
/// them too.
const TOPIC_PROBLEMS_MAX: usize = 8;

pub fn panel(problems: &[RelayProblem], hint: Html) -> Html {
    let mut problems = merge_pauses(problems);
    problems.sort_by_key(|problem| problem.severity);
    let (of_topics, others): (Vec<_>, Vec<_>) =
        problems.iter().partition(|problem| problem.topic.is_some());
    let mut shown = Vec::from_iter(
        others.into_iter().take(PROBLEMS_MAX).chain(of_topics.into_iter().take(TOPIC_PROBLEMS_MAX)),
    );
    shown.sort_by_key(|problem| problem.severity);
    let colour = match problems.first().map(|problem| problem.severity) {
        Some(Severity::Page) => "ill",
        Some(Severity::Ticket) => "degraded",
        Some(Severity::Info) | None => "well",
    };
    html! {
        div.verdict.panel.pad.(colour) {
            h1 {
                @match problems.iter().filter(|problem| problem.severity != Severity::Info).count() {
                    0 if problems.is_empty() => "No problems",
                    0 => "Nothing needs attention",
                    1 => "1 problem needs attention",
                    count => { (count) " problems need attention" },
                }
            }
            @if !problems.is_empty() {
                ul {
                    @for problem in &shown {
                        @let RelayProblem { message, page, severity, .. } = problem;
                        li.(severity.as_str()) {
                            @match severity {
                                Severity::Page => { span.tag.bad { "Urgent" } }
                                Severity::Ticket => { span.tag.warn { "Needs attention" } }
                                Severity::Info => { span.tag { "Information" } }
                            }
                            " "
                            @if let Some(page) = page { a href=(url(page)) { (text(message, 600)) } } @else { (text(message, 600)) }
                            " " span.hint { (next_step(problem)) }
                        }
                    }
                    @if problems.len() > shown.len() { li { (problems.len() - shown.len()) " more are marked below." } }
                }
            }
            p.hint {
                @if problems.is_empty() { "No messages are dead, stuck or late. " }
                (hint)
            }
        }
    }
}

/// Returns a problem's advice. Where that names a command, the admin UI has a button or a page.
fn next_step(problem: &RelayProblem) -> &'static str {
    match (problem.kind, &problem.page) {
        ("paused", _) => "Press Resume when you are ready.",
        ("failing" | "in-doubt" | "plugin", Some(_)) => "Follow the link to see why.",
        _ => problem.next_step,
    }
}

/// Merges all paused topics into one problem. Pausing a plugin pauses each of its topics, which
/// would push the other problems out of sight.
fn merge_pauses(problems: &[RelayProblem]) -> Vec<RelayProblem> {
    let (mut pauses, mut others): (Vec<_>, Vec<_>) =
        problems.iter().cloned().partition(|problem| problem.kind == "paused");
    if pauses.len() > 1 {
        pauses[0].message = format!("{} topics are paused.", pauses.len());
        pauses.truncate(1);
    }
    others.append(&mut pauses);
    others
}
