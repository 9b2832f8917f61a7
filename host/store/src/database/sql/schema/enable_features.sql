-- Enables the features of schemas 6 and 7. Older binaries refuse to start afterwards.
update {versions}
set works_with = 7
where version >= 7
    and works_with < 7
