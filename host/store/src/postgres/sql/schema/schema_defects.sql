-- Finds what a restore, a clone or a bulk load can break although every object exists: grants,
-- triggers, defaults and keys. Each row describes one defect, and has the statement that fixes it.
with own as (
    select to_regclass({table_literal}) as messages, to_regclass({seq_literal}) as seq, to_regproc({new_id_literal}) as new_id
    -- Citus has other keys and defaults.
    where to_regproc({lock_shard_literal}) is null
)
select distinct
    format('%s may not use sequence %s, which publishing needs', coalesce(r.rolname, 'public'), s.oid::regclass) as found,
    format('grant %s on sequence %s to %s', needed.privilege, s.oid::regclass, coalesce(quote_ident(r.rolname), 'public')) as fix
from own as o
cross join lateral (values (o.seq, 'usage'), (to_regclass({asleep_literal}), 'select')) as needed (sequence, privilege)
join pg_class as s on s.oid = needed.sequence
join pg_class as m on m.oid = o.messages
left join lateral aclexplode(m.relacl) as acl on acl.privilege_type = 'INSERT' and s.relacl is not null
left join pg_roles as r on r.oid = acl.grantee
-- A sequence has no list of privileges only if its grants were never made.
where s.relacl is null or not has_sequence_privilege(r.oid, s.oid, 'usage, update, ' || needed.privilege)
union all
select distinct
    format('%s may not execute function %s, which writing a message needs', coalesce(r.rolname, 'public'), p.oid::regproc),
    format('grant execute on function %s to public', p.oid::regproc)
from own as o
join pg_class as m on m.oid = o.messages
cross join lateral aclexplode(m.relacl) as acl
join pg_proc as p on p.oid in (to_regproc({is_valid_literal}), to_regproc({should_wake_literal}), to_regproc({is_first_literal}))
left join pg_roles as r on r.oid = acl.grantee
where acl.privilege_type in ('INSERT', 'UPDATE') and not has_function_privilege(acl.grantee, p.oid, 'execute')
union all
select format('trigger %s is disabled', t.tgname), format('alter table %s enable trigger %I', o.messages, t.tgname)
from own as o
join pg_trigger as t on t.tgrelid = o.messages and t.tgname in ('outboxd_wake', 'outboxd_alone') and t.tgenabled = 'D'
union all
select
    format('the default of column %s uses the outbox of another schema', a.attname),
    format(
        'alter table %s alter column %I set default %s', o.messages, a.attname,
        case a.attname when 'id' then o.new_id || '()' else format('nextval(%L)', o.seq) end
    )
from own as o
join pg_attrdef as d on d.adrelid = o.messages
join pg_attribute as a on a.attrelid = d.adrelid and a.attnum = d.adnum
join pg_depend as used on used.classid = 'pg_attrdef'::regclass and used.objid = d.oid
where a.attname = 'id' and used.refobjid in (
        select other.oid from pg_proc as other join pg_proc as p on p.oid = o.new_id and other.proname = p.proname and other.oid <> p.oid
    )
    or a.attname = 'seq' and used.refobjid not in (o.seq, o.messages)
union all
select
    concat(format('%s has no %s (%s)', needed.owner, needed.kind, array_to_string(needed.columns, ', ')), nullable.found),
    concat(nullable.fix, format('alter table %s add %s (%s)', needed.owner, needed.kind, array_to_string(needed.columns, ', ')))
from own as o
cross join lateral (
    values
        (o.messages, 'primary key', array['id']),
        (to_regclass({endpoints_literal}), 'unique', array['tenant', 'slot']),
        (to_regclass({interventions_literal}), 'unique', array['made_at', 'id'])
) as needed (owner, kind, columns)
left join lateral (
    select ' and allows a null id, with which a message is never delivered', format('update %s set id = default where id is null; ', o.messages)
    from pg_attribute as a
    where needed.kind = 'primary key' and a.attrelid = o.messages and a.attname = 'id' and not a.attnotnull
) as nullable (found, fix) on true
where needed.owner is not null and not exists (
    select
    from pg_index as i
    where i.indrelid = needed.owner and i.indisunique and (
        -- An adopted table may have another primary key.
        i.indisprimary and needed.kind = 'primary key'
        or needed.columns @> array(select a.attname::text from pg_attribute as a where a.attrelid = i.indrelid and a.attnum = any (i.indkey))
            and i.indnkeyatts = cardinality(needed.columns)
    )
)
order by 1
