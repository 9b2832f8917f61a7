-- Returns the values from which the stable IDs of these messages' copies are derived: ?1 IDs.
-- Returns no rows unless stable IDs are enabled.
select m.id, cast(m.created_at as integer), m.topic, m.headers
from {table} as m
where m.id in (select value from json_each(?1))
    and exists (select 1 from {control} as c where c.topic = '' and c.key = {stable_ids_stamp_literal})
