-- Fails if the account lacks a privilege that an upgrade needs, and changes nothing. The grant
-- tables would not show the privileges that come from roles.
--   ?1 a statement that replaces a view, whose privileges are checked when it is prepared
insert ignore into {control} (topic) select '' from dual where false;
insert ignore into {versions} (version, works_with) select version, works_with from {versions} where false;
alter table {versions};
set @outboxd_view = ?1;
prepare outboxd_view from @outboxd_view
