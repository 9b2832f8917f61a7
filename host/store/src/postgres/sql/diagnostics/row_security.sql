-- Lists those of the tables $1 in which row level security applies to this role, and whether a
-- policy lets it see any rows.
select
    c.oid::regclass::text as name,
    exists (
        select
        from pg_policy as p
        where p.polrelid = c.oid
            and p.polpermissive
            and p.polcmd in ('r', '*')
            and exists (select from unnest(p.polroles) as r (role) where case when r.role = 0 then true else pg_has_role(r.role, 'usage') end)
    ) as is_shown,
    quote_ident(current_user) as role
from unnest($1::text[]) as ours (name)
join pg_class as c on c.oid = to_regclass(ours.name)
where row_security_active(c.oid)
order by c.oid
