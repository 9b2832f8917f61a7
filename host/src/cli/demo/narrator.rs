//! Prints what happens in the demo to stderr, with a progress bar if that is a terminal.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

pub(super) struct Narrator {
    bar: ProgressBar,
    started: Instant,
}

impl Narrator {
    /// Creates a progress bar for the messages that `orders` orders will commit.
    pub(super) fn new(orders: u32) -> Self {
        let expected = super::shop::commits_planned(orders) as u64;
        let bar = ProgressBar::with_draw_target(Some(expected), ProgressDrawTarget::stderr());
        let style =
            ProgressStyle::with_template("{elapsed:>6}  {bar:40.green} {pos}/{len} delivered");
        bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("━╸─"));
        Narrator { bar, started: Instant::now() }
    }

    /// Prints an event with its time.
    pub(super) fn event(&self, text: &str) {
        let seconds = self.started.elapsed().as_secs_f64();
        self.print(&format!("{seconds:>5.1}s  {text}"));
    }

    /// Prints `text` above the bar.
    pub(super) fn print(&self, text: &str) {
        self.bar.suspend(|| eprintln!("{text}"));
    }

    pub(super) fn progress(&self, delivered: usize) {
        if self.bar.position() == 0 && delivered > 0 {
            self.bar.enable_steady_tick(Duration::from_millis(100));
        }
        self.bar.set_position(delivered as u64);
    }

    /// Removes the bar.
    pub(super) fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
