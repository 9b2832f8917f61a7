-- The clauses that read the key of message o as row l. An open snapshot keeps all old versions of a
-- busy key in the index, and the newest is usually last. The range makes the scan read backwards
-- and stop there. With an equality, the planner would drop the order.
-- The columns of an adopted table may have a collation that the index cannot serve.
from {keys} as l
where l.topic = o.topic collate "default"
    and l.key between (o.key collate "default") and (o.key collate "default")
order by l.key desc
limit 1
