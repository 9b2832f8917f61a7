-- Adds an entry to the audit log. If the entry exists, only its count is updated.
--   $1 ID
--   $2 who made the change
--   $3 through which interface
--   $4 action
--   $5 description
--   $6 number of changed messages
insert into {interventions} ({tenant}id, made_at, who, via, action, what, changed)
select {audit_tenant}$1, now(), $2, $3, $4, $5, $6
on conflict (id{and_tenant}) do update
set changed = excluded.changed
