-- Records a tick unless it or a later one is recorded: $1 schedule, $2 tick. A racing relay waits for the row, and then
-- rechecks it.
update {schedules}
set last_tick_ms = {$2}
where name = {$1}
    and (last_tick_ms is null or last_tick_ms < {$2})
