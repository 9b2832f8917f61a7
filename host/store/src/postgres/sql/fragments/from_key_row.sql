-- The row l of the key of o. An open snapshot keeps every old version of a busy key in the index, and the newest is usually
-- the last. The range makes the scan read backwards and stop there: with an equality the planner would drop the order.
-- The columns of an adopted table may have a collation that the index cannot serve.
from {keys} as l
where l.topic = o.topic collate "default"
    and l.key between (o.key collate "default") and (o.key collate "default")
order by l.key desc
limit 1
