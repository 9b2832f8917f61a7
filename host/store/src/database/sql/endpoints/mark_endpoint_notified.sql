-- Records that an endpoint's outage has its notice, and matches no row if it already had one.
--   $1 ID
--   $2 the revision that it must have
update {endpoints}
set notified_failing_since = failing_since
where id = {$1}
    and revision = {$2}
    and state = 'enabled'
    and failing_since is not null
    and (notified_failing_since is null or notified_failing_since <> failing_since)
