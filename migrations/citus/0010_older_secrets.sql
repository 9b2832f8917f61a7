-- Schema 10 begins here.

-- It changes only the endpoints, which Citus lacks.
