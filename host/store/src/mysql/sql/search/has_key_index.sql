-- The index "waiting" finds messages of every state by key.
select 1
