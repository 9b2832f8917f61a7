-- Pauses topic $1, so that it is not claimed. Changes nothing if it is already paused.
-- MySQL has its own version.
insert into {control_everywhere} as c (topic, key, paused_at)
values ({$1}, '', {now})
on conflict (topic, key) do update set paused_at = excluded.paused_at
where c.paused_at is null
