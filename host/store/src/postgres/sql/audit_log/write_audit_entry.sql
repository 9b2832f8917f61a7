-- Keeps a change by a person, or adds its count: $1 id, $2 who, $3 via, $4 action, $5 what, $6 count.
insert into {interventions} ({tenant}id, made_at, who, via, action, what, changed)
select {audit_tenant}$1, now(), $2, $3, $4, $5, $6
on conflict (id{and_tenant}) do update
set changed = excluded.changed
