-- The privileges on the outbox that reach a role of Supabase or PostgREST which serves browsers.
-- Each row has those roles and a statement that revokes some of the privileges. The grants to
-- public that producers rely on give no access by themselves, so they are left out.
with own as (
    select (parse_ident(qualified))[2]::name as name
    from unnest(array[
        {object_names}
    ]) as qualified
),
web_roles as (
    select r.oid, r.rolname
    from pg_roles as r
    where not r.rolsuper and not r.rolbypassrls and r.rolname not in ('service_role', current_user) and (
        r.rolname in ('anon', 'authenticated', 'web_anon')
        or r.oid in (select m.roleid from pg_auth_members as m where m.member = to_regrole('authenticator'))
    )
),
granted as (
    select 'table' as kind, c.relname as name, c.relnamespace as namespace, acl.grantee
    from pg_class as c
    cross join lateral (
        select g.grantee from aclexplode(c.relacl) as g
        union
        select g.grantee from pg_attribute as a, aclexplode(a.attacl) as g where a.attrelid = c.oid
    ) as acl
    where c.relname = any (array(select name from own))
        and c.relnamespace = (select relnamespace from pg_class where oid = to_regclass({table_literal}))
        and acl.grantee <> c.relowner
        and (acl.grantee <> 0 or c.relkind in ('r', 'p'))
    union
    select 'function', p.proname, p.pronamespace, acl.grantee
    from pg_proc as p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) as acl
    where p.proname = any (array(select name from own))
        and p.pronamespace = (select relnamespace from pg_class where oid = to_regclass({table_literal}))
        and acl.grantee <> p.proowner
        and (acl.grantee <> 0 or p.prosecdef and p.proname !~ '_(wake|require_features)$')
),
exposed as (
    select
        g.kind,
        g.namespace::regnamespace || '.' || quote_ident(g.name) as object,
        array_agg(distinct w.rolname::text) as roles,
        string_agg(distinct case g.grantee when 0 then 'public' else g.grantee::regrole::text end, ', ') as grantees
    from granted as g
    join web_roles as w on case g.grantee when 0 then true else pg_has_role(w.oid, g.grantee, 'usage') end
    group by g.kind, g.namespace, g.name
)
select e.roles, 'revoke all on ' || e.kind || ' ' || string_agg(e.object, ', ' order by e.object) || ' from ' || e.grantees as fix
from exposed as e
group by e.kind, e.roles, e.grantees
order by e.kind desc, e.grantees
