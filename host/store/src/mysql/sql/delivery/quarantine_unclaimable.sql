-- Dead-letters or delays a message whose claim the database rejects.
--   ?1 ID
--   ?2 the database's error
--   ?3 whether other messages of its topic can be claimed
-- If none can, the message is not at fault, and only waits for a minute.
update {table}
set state = if(?3, 'dead', state),
    dead_at = if(?3, utc_timestamp(6), null),
    available_at = if(?3, available_at, utc_timestamp(6) + interval 1 minute),
    last_error = concat('the database refuses to have it claimed: ', ?2)
where id = ?1
