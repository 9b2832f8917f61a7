-- Returns a row if endpoints may exist although a query has found none. It is true if row security
-- hides all of them from this role. It is false if the table has no primary key, which a restore
-- adds only after the rows.
select h.is_filtered
from (
    select case when row_security_active({endpoints_literal}::regclass) and pg_relation_size({endpoints_literal}::regclass) > 0 then
        (select 1 from {endpoints} limit 1) is null and (
            select (bool_or(p.polpermissive and p.shows_all) and bool_and(p.polpermissive or p.shows_all)) is not true
            from (
                select l.polpermissive, pg_get_expr(l.polqual, l.polrelid) = 'true' as shows_all
                from pg_policy as l
                where l.polrelid = {endpoints_literal}::regclass
                    and l.polcmd in ('r', '*')
                    and exists (select from unnest(l.polroles) as r (role) where case when r.role = 0 then true else pg_has_role(r.role, 'usage') end)
            ) as p
        )
    else false end as is_filtered
) as h
where h.is_filtered or not exists (select from pg_index as i where i.indrelid = {endpoints_literal}::regclass and i.indisprimary)
