-- Records a tick, unless it or a later one is already recorded: $1 schedule, $2 tick.
-- A racing relay waits for the row, and then checks it again.
update {schedules}
set last_tick_ms = {$2}
where name = {$1}
    and (last_tick_ms is null or last_tick_ms < {$2})
