-- Records that migration {version} has run, and that binaries of schema version {works_with} still
-- work. Features that were enabled stay enabled.
insert into {versions} (version, works_with)
select {version}, max({works_with}, coalesce(max(works_with), 0))
from {versions}
where version < {version}
on conflict (version) do nothing
