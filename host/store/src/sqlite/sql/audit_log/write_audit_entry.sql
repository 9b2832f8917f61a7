-- Keeps a change by a person, or adds its count: ?1 id, ?2 who, ?3 via, ?4 action, ?5 what, ?6 count.
insert into {interventions} (id, made_at, who, via, action, what, changed)
values (?1, {now}, ?2, ?3, ?4, ?5, ?6)
on conflict (id) do update
set changed = excluded.changed
