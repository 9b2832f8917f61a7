-- Records that migration ?1 has run; binaries of schema version ?2 still work.
insert ignore into {versions} (version, works_with)
values (?1, ?2)
