-- Registers relay $1 as idle for $2 milliseconds. During that time, a publish sends a notification.
-- Losing this in a crash is harmless, so the commit waits neither for the disk nor for a standby.
with said as (
    insert into {sleepers} as s (relay, until)
    values ($1, now() + $2 * interval '1 millisecond')
    on conflict (relay) do update set until = excluded.until
    returning s.until
)
select
    setval({asleep_literal}::regclass, (extract(epoch from max(sleeping.until)) * 1000)::bigint),
    set_config('synchronous_commit', 'off', true)
from (
    select until from said
    union all
    select until from {sleepers}
) as sleeping
