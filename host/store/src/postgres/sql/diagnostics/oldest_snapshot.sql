-- Finds the holder of the oldest snapshot that vacuum must respect in this database. Until that
-- snapshot ends, the outbox's dead rows stay.
-- A holder is a session, a standby, a prepared transaction or a replication slot. A session that
-- has written and is idle in its transaction has no snapshot any more, but its transaction ID still
-- blocks vacuum. If several are equally old, the one that began first is returned.
-- Standbys and slots have no start time, and this role may be unable to see that of a session. The
-- name of such a holder includes its transaction, so that a relay can measure how long it has
-- stayed the same.
select
    oldest.holder || case when oldest.age_s is null then ', since transaction ' || oldest.xid else '' end as holder,
    coalesce(oldest.age_s, {snapshot_age}) as age_s,
    oldest.query
from (
    select holders.*, age(holders.xid) as xids
    from (
        select
            case when datname is null then 'the standby with pid ' else 'pid ' end
                || pid || coalesce(' (' || nullif(application_name, '') || ')', '') || coalesce(', ' || state, '') as holder,
            extract(epoch from clock_timestamp() - xact_start)::float8 as age_s,
            nullif(query, '<insufficient privilege>') as query,
            case when backend_xmin is null or age(backend_xid) > age(backend_xmin) then backend_xid else backend_xmin end as xid
        from pg_stat_activity
        where (backend_xmin is not null or backend_xid is not null)
            and pid <> pg_backend_pid()
            -- Autovacuum's workers have no user, and are left out. Their backend_type can't be used
            -- for that, because it is null for the sessions that this role may not see.
            and usesysid is not null
            -- Sessions that vacuum, as relays do, are left out: vacuums do not hold each other
            -- back.
            and pid not in (select v.pid from pg_stat_progress_vacuum as v)
            -- A standby that is up to date holds nothing back.
            and (datname = current_database() or datname is null and age(backend_xmin) > 0)
        union all
        select 'the prepared transaction ' || quote_literal(gid), extract(epoch from clock_timestamp() - prepared)::float8, null, transaction
        from pg_prepared_xacts
        where database = current_database()
        union all
        select 'the replication slot ' || quote_literal(slot_name), null, null, xmin
        from pg_replication_slots
        where age(xmin) > 0
    ) as holders
    order by xids desc, age_s desc nulls last
    limit 1
) as oldest
