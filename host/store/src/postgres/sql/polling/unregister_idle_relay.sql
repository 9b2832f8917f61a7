-- Removes relay $1 from the idle relays. It now claims until nothing is due, so producers need not
-- notify it.
-- The sequence holds the time until which producers notify. If that came from this relay, it is set
-- from the remaining ones. If another relay has registered a later time meanwhile, that stays.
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
