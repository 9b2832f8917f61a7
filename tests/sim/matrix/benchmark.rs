//! Compares how late messages arrive through real relays and through a plain queue (`plain.rs`).
//!
//! `OUTBOXD_MATRIX="four Ordered"` runs only the cells that have all of these words.

use std::cell::LazyCell;

use super::cell::Cell;
use super::target::Figures;
use super::{has_selected_words, plain, run};
use crate::assembly::{on_all_cores, simulate};

fn is_later(one: Figures, other: Figures) -> bool {
    one.mean > 1.25 * other.mean + 5.0 || one.p99 > 1.5 * other.p99 + 10.0
}

/// Runs a cell, prints its line, and returns its verdict.
fn compare(cell: Cell) -> &'static str {
    let both =
        |seed| (simulate(plain::run(Cell { seed, ..cell })), simulate(run(Cell { seed, ..cell })));
    let (plain, ours) = both(1);
    // Backoff is random, so a cell is lost only if another seed agrees.
    let other_seeds = LazyCell::new(|| [2, 3].map(both));
    let is_lost =
        is_later(ours, plain) && other_seeds.iter().any(|(plain, ours)| is_later(*ours, *plain));
    let verdict = if is_lost {
        "lost"
    } else if is_later(plain, ours) {
        "won"
    } else {
        "drawn"
    };
    let line = format!(
        "{cell}: {verdict}, mean {:.0}/{:.0} s, p99 {:.0}/{:.0} s, refusals {:.1}/{:.1}, holds {:.1}, timeouts {:.1}/{:.1}",
        plain.mean,
        ours.mean,
        plain.p99,
        ours.p99,
        plain.refusals,
        ours.refusals,
        ours.holds,
        plain.timeouts,
        ours.timeouts
    );
    println!("{line}");
    verdict
}

#[test]
#[ignore = "a benchmark: tests/bench/scenarios plain-queue"]
fn beside_a_plain_queue() {
    let mut cells = Cell::all();
    cells.retain(has_selected_words);
    assert!(!cells.is_empty(), "no cell has these words");

    let verdicts = on_all_cores(&cells, |cell| compare(*cell));

    for verdict in ["won", "drawn", "lost"] {
        println!("{verdict}: {}", verdicts.iter().filter(|own| **own == verdict).count());
    }
}
