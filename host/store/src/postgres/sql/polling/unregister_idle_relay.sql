-- Says that relay $1 is awake: it claims until nothing is due, so producers need not notify it. If its sleep was the
-- last to end, the sleeps of the others count from now on; if another relay has gone to sleep meanwhile, that relay's
-- sleep stays valid.
with woken as (
    delete from {sleepers}
    where relay = $1
    returning until
)
select setval(
    {asleep_literal}::regclass,
    coalesce((select (extract(epoch from max(s.until)) * 1000)::bigint from {sleepers} as s where s.relay <> $1), 1)
), set_config('synchronous_commit', 'off', true)
from woken
where pg_sequence_last_value({asleep_literal}::regclass) <= (extract(epoch from woken.until) * 1000)::bigint
