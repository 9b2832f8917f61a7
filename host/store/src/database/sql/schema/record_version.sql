-- Records the schema's version, and the oldest version whose binaries work with it.
insert into {versions} (version, works_with)
values ({version}, {works_with})
on conflict (version) do nothing
