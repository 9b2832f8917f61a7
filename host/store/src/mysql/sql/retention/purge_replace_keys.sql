-- Deletes a replace key unless it was used again.
--   ?1 topic
--   ?2 replace key
--   ?3 milliseconds since it was last due
delete from {replacements}
where topic = ?1
    and replace_key = ?2
    and due_at < utc_timestamp(6) - interval ?3 * 1000 microsecond
