-- The version of Citus, or null if this database lacks it.
select (select extversion from pg_extension where extname = 'citus')
