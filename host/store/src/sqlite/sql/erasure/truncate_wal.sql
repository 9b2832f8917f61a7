-- Empties the WAL. The first column is 1 if another connection prevented that.
pragma wal_checkpoint(truncate)
