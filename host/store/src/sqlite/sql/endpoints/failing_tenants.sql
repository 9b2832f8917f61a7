-- Ten tenants with an enabled endpoint that fails, the latest first. Each comes with the number of
-- its endpoints that started to fail in the last ?1 milliseconds.
select tenant, count(case when failing_since > unixepoch('now', 'subsec') * 1000 - ?1 then 1 end)
from {endpoints}
where state = 'enabled' and failing_since is not null
group by tenant
order by max(failing_since) desc, tenant
limit 10
