-- Records that migration ?1 has run, and that binaries of schema version ?2 still work. Features
-- that were enabled stay enabled.
insert ignore into {versions} (version, works_with)
select ?1, greatest(?2, coalesce(max(works_with), 0))
from {versions}
where version < ?1
