-- Succeeds when the database responds.
do 1
