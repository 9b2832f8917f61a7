-- Schema 10 begins here.

{add_older_secrets}
