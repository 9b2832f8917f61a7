-- Returns at most ?2 replace keys that were last due more than ?1 milliseconds ago and have no
-- unfinished message. It locks nothing.
select r.topic, r.replace_key
from {replacements} as r
left join {table} as m force index (primary) on m.id = r.message_id and m.state <> 'delivered'
left join {table} as s force index (primary) on s.id = r.spared_id and s.state <> 'delivered'
where r.due_at < utc_timestamp(6) - interval ?1 * 1000 microsecond
    and m.id is null
    and s.id is null
limit ?2
