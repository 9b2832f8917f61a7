-- The history of message m, or null if unfinished_messages.sql has found many messages.
case when (select is_few from few_messages) then m.history end as history
