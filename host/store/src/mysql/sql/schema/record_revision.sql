-- Records a procedure's revision if it is installed, for accounts that may not see procedures.
--   ?1 procedure_comment.sql
--   ?2 the revision
-- The number is negated, so that no relay takes it for the schema's version.
insert ignore into {versions} (version, works_with)
select -?2, 0 from dual where 'outboxd revision ?2' in (?1)
