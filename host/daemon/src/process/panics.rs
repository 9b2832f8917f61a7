//! Lists a panic as a problem. It may have ended a background task, while the process keeps running.

use outboxd_base::problems::Reports;

pub(crate) fn report_from_now_on() {
    let report = Reports::of_process().add("internal");
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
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
        report_from_now_on();

        tokio::spawn(async { panic!("on purpose") }).await.unwrap_err();

        assert!(Reports::of_process().current().iter().any(|(kind, _)| *kind == "internal"));
    }
}
