-- A handler's checkpoint. It is a column, since the rights on the table then hold for it too. No row is rewritten.
alter table {table} add column if not exists checkpoint bytea;

-- The changes that people made. The count is null while a change runs, and stays so if its process ends half-way.
create table if not exists {interventions} (
    id text primary key,
    made_at timestamptz not null,
    who text not null,
    via text not null,
    action text not null,
    what text not null,
    changed bigint,
    -- The list reads this index backwards.
    unique (made_at, id)
);

-- Sums of the attempts of all relays, by the minute for an hour and by the half hour for a day. Slots count from the epoch.
create table if not exists {tallies} (
    slot_ms bigint not null,
    slot bigint not null,
    topic text not null,
    -- The cause of the failed attempts; empty beside the other numbers.
    cause text not null,
    delivered bigint not null,
    failed bigint not null,
    waited_ms bigint not null,
    primary key (slot_ms, slot, topic, cause)
);

-- A role that may write the control table is a relay's or a person's, and needs these tables too.
do $outboxd_body$
declare
    allowed record;
begin
    for allowed in
        select acl.privilege_type as privilege, case acl.grantee when 0 then 'public' else acl.grantee::regrole::text end as grantee
        from pg_class as c
        cross join aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) as acl
        where c.oid = {control_literal}::regclass
            and acl.privilege_type in ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    loop
        execute format(
            'grant %s on %s, %s to %s',
            allowed.privilege, {interventions_literal}::regclass, {tallies_literal}::regclass, allowed.grantee
        );
    end loop;
end
$outboxd_body$;
