-- The latest entries of the audit log, newest first: ?1 maximum number of rows.
select i.id, i.made_at as at_ms, i.who, i.via, i.action, i.what, i.changed
from {interventions} as i
order by i.made_at desc, i.id desc
limit ?1
