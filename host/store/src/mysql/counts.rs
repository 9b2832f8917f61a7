//! Counts messages without reading all of a large table.

use super::MySql;
use super::literal::{Sql, fill};
use super::sample::{COUNTED_MAX, sample};
use crate::StoreError;
use crate::row::StatsRow;

/// The rows that are read from each range of a phase whose count is estimated. They supply its oldest message and its last error.
const ESTIMATED_ROWS: i64 = 2000;

/// A topic's live, held or dead messages.
pub(super) struct Phase {
    topic: Vec<u8>,
    name: Vec<u8>,
}

impl MySql {
    pub(super) async fn count(&self, rows_max: Option<i64>) -> Result<Vec<StatsRow>, StoreError> {
        let (undelivered, large) = self.undelivered(rows_max).await?;
        let (delivered, first_delivered, first, last): (i64, i64, i64, i64) =
            self.people.rows(fill!(self.sql.sample_bounds, COUNTED_MAX)).await?.pop().unwrap_or_default();
        let has_many = delivered == COUNTED_MAX;
        let (sampled, step) = match (has_many, large.is_empty()) {
            (false, true) => (fill!("false"), 1),
            (true, true) => sample(first_delivered, last),
            (_, false) => sample(first, last),
        };
        let is_large = Sql::any(large.iter().map(Phase::condition));
        let stats = fill!(self.sql.stats, COUNTED_MAX, sampled, step, undelivered, has_many, is_large);
        let mut rows: Vec<StatsRow> = self.people.rows(stats).await?;
        for phase in &large {
            let row = rows.iter_mut().find(|row| row.topic.0.as_bytes() == phase.topic);
            row.into_iter().for_each(|row| phase.raise(row, rows_max.unwrap_or(0)));
        }
        Ok(rows)
    }

    /// Returns a query of the undelivered messages. It reads only a part of the phases that have more than `rows_max`, and
    /// those are returned too.
    pub(super) async fn undelivered(&self, rows_max: Option<i64>) -> Result<(Sql, Vec<Phase>), StoreError> {
        let phases: Vec<(Vec<u8>, Vec<u8>, bool)> = match rows_max {
            Some(rows_max) => self.people.rows(fill!(self.sql.topic_phases, rows_max)).await?,
            None => Vec::new(),
        };
        let of_size = |is_large: bool| {
            let phases = phases.iter().filter(move |phase| phase.2 == is_large);
            phases.map(|(topic, name, _)| Phase { topic: topic.clone(), name: name.clone() })
        };
        // The server fetches every column that a statement names, even in a branch that isn't taken.
        let undelivered = match self.people.rows(fill!(self.sql.has_few_undelivered)).await?[..] {
            [(true,)] => self.sql.undelivered_rows.clone(),
            _ => self.sql.undelivered_rows.with([("last_history_entry", "null".into())]),
        };
        let select = |index: &str, condition: Sql| fill!(undelivered, fill!(index), condition);
        let large = Vec::from_iter(of_size(true));
        if large.is_empty() {
            return Ok((select("ended", fill!("m.phase in ('live', 'held', 'dead')")), large));
        }
        let ranges = large.iter().flat_map(|phase| {
            ["<=", ">"].map(|due| fill!("?1 and m.available_at ?2 utc_timestamp(6)", phase.condition(), fill!(due)))
        });
        let add = |all: Sql, range| {
            let order = fill!("order by m.topic, m.phase, m.available_at");
            fill!("?1 union all (?2 ?3 limit ?4)", all, select("due", range), order, ESTIMATED_ROWS)
        };
        let small = Sql::any(of_size(false).map(|phase| phase.condition()));
        Ok((ranges.fold(select("due", small), add), large))
    }
}

impl Phase {
    fn condition(&self) -> Sql {
        fill!("m.topic = ?1 and m.phase = ?2", self.topic, self.name)
    }

    /// Raises an estimate to the number of messages that the index is known to have.
    fn raise(&self, row: &mut StatsRow, least: i64) {
        match &self.name[..] {
            b"live" => row.pending = row.pending.max(least),
            b"held" => row.held = row.held.max(least),
            _ if (1..least).contains(&row.dead) => {
                row.discarded = row.discarded * least / row.dead;
                row.dead = least;
            }
            _ => {}
        }
    }
}
