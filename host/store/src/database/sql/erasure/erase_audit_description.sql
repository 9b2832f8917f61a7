-- Rewrites the description of an entry of the audit log: $1 its ID, $2 the description.
update {interventions}
set what = {$2}
where id = {$1}
