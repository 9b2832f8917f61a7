-- The message that holds a dedup key in the caller's snapshot: topic, dedup key. Takes no locks.
-- Returns its id, and its seq unless it must be locked by its id: see `lock_by_seq.sql` and `lock_by_id.sql`.
select id, if(
    exists (select 1 from {table} as later force index (published) where later.seq > holder.seq)
        or (state = 'pending' and available_at < utc_timestamp(6) - interval 10 second),
    seq, null
)
from {table} as holder force index (dedup)
where topic = ? and dedup_key = ?
limit 1
