//! Counts messages without reading all of a large table.

use super::MySql;
use super::literal::{Sql, fill};
use super::sample::{COUNTED_MAX, sample};
use crate::StoreError;
use crate::row::StatsRow;

impl MySql {
    pub(super) async fn count(&self, rows_max: Option<i64>) -> Result<Vec<StatsRow>, StoreError> {
        let (undelivered, large) = self.undelivered(rows_max).await?;
        let (delivered, first_delivered, first, last): (i64, i64, i64, i64) =
            self.people.rows(fill!(self.sql.span, COUNTED_MAX)).await?.pop().unwrap_or_default();
        let has_many = delivered == COUNTED_MAX;
        let (sampled, step) = match (has_many, large.is_empty()) {
            (false, true) => (fill!("false"), 1),
            (true, true) => sample(first_delivered, last),
            (_, false) => sample(first, last),
        };
        let large = Sql::any(large.into_iter());
        self.people.rows(fill!(self.sql.stats, COUNTED_MAX, sampled, step, undelivered, has_many, large)).await
    }

    /// Returns a query of the undelivered messages, with at most `rows_max` from each range of the index. Also returns the
    /// condition of each topic's phase that has more.
    pub(super) async fn undelivered(&self, rows_max: Option<i64>) -> Result<(Sql, Vec<Sql>), StoreError> {
        let phases: Vec<(Vec<u8>, Vec<u8>, bool)> = match rows_max {
            Some(rows_max) => self.people.rows(fill!(self.sql.phases, rows_max)).await?,
            None => Vec::new(),
        };
        let of_size = |is_large: bool| {
            let phases = phases.iter().filter(move |phase| phase.2 == is_large);
            phases.map(|(topic, phase, _)| fill!("m.topic = ?1 and m.phase = ?2", topic, phase))
        };
        let select = |index: &str, condition: Sql| fill!(self.sql.undelivered, fill!(index), condition);
        let large = Vec::from_iter(of_size(true));
        if large.is_empty() {
            return Ok((select("ended", fill!("m.phase in ('live', 'held', 'dead')")), large));
        }
        let ranges = large.iter().flat_map(|phase| {
            ["<=", ">"].map(|due| fill!("?1 and m.available_at ?2 utc_timestamp(6)", phase, fill!(due)))
        });
        let add = |all: Sql, range| {
            fill!(
                "?1 union all (?2 order by m.topic, m.phase, m.available_at limit ?3)",
                all,
                select("due", range),
                rows_max
            )
        };
        Ok((ranges.fold(select("due", Sql::any(of_size(false))), add), large))
    }
}
