//! `outboxd plugin try`: runs a plugin on real messages from the outbox, and changes nothing there.
//!
//! By default nothing is sent, and the plugin gets the responses that earlier attempts recorded.
//! Flags can simulate other responses instead, or send the requests for real (`--live`).

use anyhow::bail;
use outboxd_admin::operations::dry_run::{
    DryRun, ResponseSource, Tried, choose, summary, try_with_record,
};
use outboxd_core::one_line;

use super::AbsentSecrets;
use super::args::TryArgs;
use crate::cli::filters::full_ids;
use crate::cli::options::Global;
use crate::cli::settings;
use crate::cli::{outbox, output, responses, user};
use outboxd_config::WrongSettings;

pub async fn run(global: &Global, args: TryArgs) -> anyhow::Result<()> {
    // Dead letters are the default, except when `--against` compares two plugin versions.
    let terms = args.filters.terms();
    let has_no_state_filter = terms.values("state").is_empty() && terms.values("failed").is_empty();
    let defaults_to_dead = has_no_state_filter && args.against.is_none();
    let terms = if args.dead || defaults_to_dead { terms.with("state", &["dead"]) } else { terms };
    let filter = crate::cli::filters::parse(global, &terms)?;
    // If messages are named by ID, use the outbox that contains the first of them.
    let store = match args.ids.first() {
        Some(id) => {
            let (its_outbox, _) =
                outbox::locate_message(&mut outbox::open_all(global).await?, id).await?;
            its_outbox.handle.admin
        }
        None => outbox::connect(global).await?.admin,
    };
    if let Some(old) = &args.against {
        return super::compare::run(global, &*store, filter, old, &args).await;
    }
    let mut response_source = match args.response.simulated(&*store).await? {
        _ if args.live => ResponseSource::Live,
        Some(simulated) => ResponseSource::Assumed(simulated),
        None => ResponseSource::Recorded,
    };
    // Unless requests are really sent, a secret that has no value here gets a made-up one.
    let absent = if args.live { AbsentSecrets::Missing } else { AbsentSecrets::Replaced };
    let extra_hosts = vec![];
    let plugin =
        super::load(&settings::load_for_command(global)?, &args.file, extra_hosts, absent).await?;
    let mut ids = full_ids(&*store, &args.ids).await?;
    if ids.is_empty() {
        // Ask for one more than the limit, to find out whether more messages match.
        ids = choose(&*store, &plugin, filter, args.limit as usize + 1).await?;
        if ids.len() > args.limit as usize {
            ids.pop();
            output::note(&format!(
                "more messages match than the newest {}; --limit tries more",
                args.limit
            ));
        }
        // Oldest first, so that a real target gets the messages of a key in order.
        ids.reverse();
    }
    if ids.is_empty() {
        bail!(
            "no message matches; without filters the dead letters of the plugin's topics are tried"
        );
    }
    let needs_confirmation = args.live && ids.len() > 1 && !args.yes;
    if needs_confirmation && !user::is_interactive() {
        return Err(WrongSettings::one(format!(
            "--live would really send {} messages; name one, or add --yes",
            ids.len()
        )));
    }
    let mut runs = Vec::new();
    for id in ids {
        if needs_confirmation
            && !user::ask_yes_no(&format!("Send message {id} to its real target?"))
        {
            break;
        }
        let dry_run = try_with_record(&*store, &plugin, id, &mut response_source).await?;
        if !args.json {
            print_run(&dry_run);
        }
        runs.push(dry_run);
    }
    let results = Vec::from_iter(runs.iter().map(|run| run.tried.clone()));
    let sent = if args.live {
        "the requests were real, and a redrive sends them again"
    } else {
        "nothing was sent"
    };
    if args.json {
        output::json(&runs)?
    } else {
        output::line(format!("{}; {sent}; the outbox is unchanged", summary(&results)))
    }
    // A run may have failed only because its simulated response had no complete body.
    if let Some(tried) = results.iter().find(|tried| tried.may_need_a_body) {
        responses::suggest_response_body(&*store, &tried.topic).await;
    }
    if results.iter().all(Tried::is_delivered) {
        Ok(())
    } else {
        bail!("not every message would be delivered")
    }
}

fn print_run(run: &DryRun) {
    let tried = &run.tried;
    let outcome = tried.told();
    let outcome = if tried.is_delivered() { output::green(outcome) } else { output::red(outcome) };
    output::line(format!("{}  {}  {outcome}", tried.id, one_line(&tried.topic, 100)));
    for (name, value) in run.details() {
        output::line(format!("    {name:<8} {}", output::indented(&value, 13)));
    }
}
