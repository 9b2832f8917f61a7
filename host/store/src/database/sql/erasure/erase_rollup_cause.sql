-- Renames a cause of failures in the rollups: $1 its name, $2 a name that is not in use.
update {tallies}
set cause = {$2}
where cause = {$1}
