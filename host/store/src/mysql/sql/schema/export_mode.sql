-- Sets the SQL mode that procedures are created in, and which they keep.
--   ?1 procedure_comment.sql for one of them
-- MySQL and MariaDB have no common syntax to replace a procedure, and only MariaDB has snapshot
-- isolation, which is on since 11.6. Those parts are in executable comments. If they are needed and
-- a tool has removed them, the invalid mode stops the exported migration.
set @outboxd_mode = @@sql_mode;
set sql_mode = if(
    0 /*!80000 + 1 */ /*M! + 1 */
        or not (exists (?1) or version() regexp '^(11[.][6-9]|1[2-9]|[2-9][0-9])[.].*MariaDB'),
    'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION',
    'outboxd: apply this file with its comments. In Liquibase set stripComments:false'
);
