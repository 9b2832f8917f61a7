-- Stops the claiming of topic ?1; changes nothing if it is stopped already.
insert ignore into {control} (topic, paused_at)
values (?1, utc_timestamp(6))
