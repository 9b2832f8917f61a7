-- Counts the endpoints of each key, and those among them that have a plain value.
select sealed_key, count(*), count(case when not is_sealed or secret <> '' then 1 end)
from {endpoints}
group by sealed_key
order by sealed_key
