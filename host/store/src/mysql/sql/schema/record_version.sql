-- Records the schema's version, and the oldest version whose binaries work with it.
insert ignore into {versions} (version, works_with)
values ({version}, {works_with})
