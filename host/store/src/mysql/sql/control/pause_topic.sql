-- Pauses topic ?1, so that it is not claimed. Changes nothing if it is already paused.
insert ignore into {control} (topic, paused_at)
values (?1, utc_timestamp(6))
