-- Ends the pause of topic ?1.
delete from {control}
where topic = ?1
    and `key` = ''
