-- The oldest open transaction of the server. It needs the PROCESS privilege. Its start is in the
-- time zone of the server's system, which our sessions use for this reason.
select
    concat('connection ', trx_mysql_thread_id) as holder,
    timestampdiff(second, trx_started, now()) * 1e0 as age_s,
    trx_query as query
from information_schema.innodb_trx
where trx_mysql_thread_id <> connection_id()
order by trx_started
limit 1
