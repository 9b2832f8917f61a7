-- Schema 10 begins here.

{add_older_secrets}

-- A migration can't be empty, as this one would be if the column exists.
do 0;
