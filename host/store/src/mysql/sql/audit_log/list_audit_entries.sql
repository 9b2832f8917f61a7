-- The latest entries of the audit log, newest first: ?1 maximum number of rows.
select i.id, timestampdiff(microsecond, '1970-01-01', i.made_at) div 1000 as at_ms, i.who, i.via, i.action, i.what, i.changed
from {interventions} as i
order by i.made_at desc, i.id desc
limit ?1
