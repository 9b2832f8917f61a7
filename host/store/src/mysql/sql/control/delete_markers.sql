-- Deletes the markers of one kind: ?1 the prefix of their keys, ?2 the key to keep.
delete from {control}
where topic = ''
    and substr(`key`, 1, length(?1)) = ?1
    and `key` <> ?2
