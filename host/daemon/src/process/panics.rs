//! Adds a panic to the relay's list of problems. A panic may end a background task while the
//! process keeps running, which would otherwise go unnoticed.

use outboxd_base::problems::Reports;

pub(crate) fn install_hook() {
    let report = Reports::of_process().add("internal");
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        report.set(Some(
            "outboxd itself failed, and a task may have ended; restart the relay, and please report its log".into(),
        ));
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_is_a_problem() {
        install_hook();

        tokio::spawn(async { panic!("on purpose") }).await.unwrap_err();

        assert!(Reports::of_process().current().iter().any(|(kind, _)| *kind == "internal"));
    }
}
