-- Succeeds when the database responds.
select 1
