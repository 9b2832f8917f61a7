-- Whether an index finds delivered messages by key.
select count(*) from main.sqlite_schema where type = 'index' and name = {key_index_name} collate nocase
