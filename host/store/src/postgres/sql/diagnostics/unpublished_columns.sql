-- Those of the tables $1 that PostgreSQL 18 refuses to update: their replica identity has a column
-- that is not published.
select c.oid::regclass::text
from unnest($1::text[]) as own (name)
join pg_class as c on c.oid = to_regclass(own.name)
where current_setting('server_version_num')::integer >= 180000
    and case when c.relreplident = 'f' then exists (
        select
        from pg_attribute as a
        join pg_namespace as n on n.oid = c.relnamespace
        join pg_publication_tables as t on t.schemaname = n.nspname and t.tablename = c.relname
        join pg_publication as p on p.pubname = t.pubname
        where a.attrelid = c.oid and a.attgenerated <> '' and a.attname <> all (t.attnames) and (p.pubupdate or p.pubdelete)
    ) end
order by 1
