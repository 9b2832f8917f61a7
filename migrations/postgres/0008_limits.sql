-- The state of each limit that relays share. Only they interpret it.
do $outboxd_body$
declare
    grantee text;
begin
    if to_regclass({limits_literal}) is not null then
        if not exists (select from pg_attribute where attrelid = to_regclass({limits_literal}) and attname = 'relay_shares') then
            raise exception 'table % already exists, and outboxd did not create it; rename it', {limits_literal}
                using errcode = 'duplicate_table';
        end if;
        return;
    end if;

    create table if not exists {limits} (
        name text primary key,
        revision bigint not null,
        relay_shares text not null
    );

    -- Relays are the roles that may delete from the control table.
    for grantee in
        select case acl.grantee when 0 then 'public' else acl.grantee::regrole::text end
        from pg_class as c
        cross join aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) as acl
        where c.oid = {control_literal}::regclass
            and acl.privilege_type = 'DELETE'
    loop
        execute format('grant select, insert, update on %s to %s', to_regclass({limits_literal}), grantee);
    end loop;

    -- An upgrade must not expose the table to the roles of Supabase or PostgREST that serve browsers.
    for grantee in
        select distinct case acl.grantee when 0 then 'public' else acl.grantee::regrole::text end
        from pg_class as c
        cross join aclexplode(c.relacl) as acl
        join pg_roles as r on case acl.grantee when 0 then true else pg_has_role(r.oid, acl.grantee, 'usage') end
        where c.oid = to_regclass({limits_literal})
            and acl.grantee <> c.relowner
            and not r.rolsuper
            and not r.rolbypassrls
            and r.rolname not in ('service_role', current_user)
            and (
                r.rolname in ('anon', 'authenticated', 'web_anon')
                or r.oid in (select m.roleid from pg_auth_members as m where m.member = to_regrole('authenticator'))
            )
    loop
        execute format('revoke all on %s from %s', to_regclass({limits_literal}), grantee);
    end loop;
end
$outboxd_body$;

-- A new outbox has no older relays, which would deliver a copy under the ID of its row.
insert into {control} (topic, key)
select '', {stable_ids_stamp_literal}
where {is_new}
on conflict do nothing;
