-- Adds an entry to the audit log. If the entry exists, only its count is updated.
--   ?1 ID
--   ?2 who made the change
--   ?3 through which interface
--   ?4 action
--   ?5 description
--   ?6 number of changed messages
insert into {interventions} (id, made_at, who, via, action, what, changed)
values (?1, {now}, ?2, ?3, ?4, ?5, ?6)
on conflict (id) do update
set changed = excluded.changed
