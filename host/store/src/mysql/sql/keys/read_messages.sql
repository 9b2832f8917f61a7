-- Reads messages for the plans of their keys: ?1 IDs, ?2 topic.
select {key_message_columns}
from {table} as m force index (primary)
where m.id in (?1)
    and concat(m.topic) = ?2
