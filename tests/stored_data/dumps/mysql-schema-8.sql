-- Written by d80ab875. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f546-1b47-774c-be54-7662a9f13fd5
-- sent /acme webhook-retrying 01a2f546-1e35-7353-ae43-08437f1a50dd
-- sent /crm copy-dead 01a2f546-19de-8cd4-8226-8ecbbae55566
-- sent /crm copy-in-flight 01a2f546-267d-878f-a27d-5ec5f004616a
-- sent /crm copy-ordered-1 01a2f546-1a17-8fd8-a2eb-ec0109d40623
-- sent /crm copy-ordered-2 01a2f546-1a1a-8d23-9edc-63d4b4e4ec9c
-- sent /crm copy-retrying 01a2f546-19db-8ab2-aa48-bd6153edef26
-- sent /initech webhook-in-flight 01a2f546-2787-7b08-ad24-7ac8392d076e
-- sent /lake copy-dead 01a2f546-19de-8d83-b2fa-14a127c4b505
-- sent /lake copy-in-flight 01a2f546-267d-8d14-9b87-dfb4ba95233d
-- sent /lake copy-ordered-1 01a2f546-1a17-87f6-81fb-6d13ae8b98c4
-- sent /lake copy-retrying 01a2f546-19db-8bfc-92ac-38d1536f0a62
-- sent /ledger blocked-1 01a2f546-17c7-7ad3-b91b-a962b753e035
-- sent /ledger in-flight-1 01a2f546-2627-76e6-910e-26f0d1f4d528
-- sent /ledger retrying-1 01a2f546-189b-7661-8a9a-370b2fc5eb49
-- sent /orders cancelled-in-flight 01a2f546-26e5-7133-bd97-492107399f12
-- sent /orders dead 01a2f546-1698-7182-847c-cebb8f346600
-- sent /orders delivered 01a2f546-158a-7bda-951f-fd7409628bd0
-- sent /orders discarded 01a2f546-169a-7914-a2c0-333560fa5e80
-- sent /orders expired 01a2f546-1766-740f-aba2-e0c9009d537b
-- sent /orders in-flight 01a2f546-25d7-7f61-8931-2c597c130efe
-- sent /orders retrying 01a2f546-1686-7bdb-b406-bf6b009f3d98
-- sent /payments in-doubt 01a2f546-27d9-7c54-8340-9264432a3f31
-- sent /payments recorded 01a2f546-1f68-7f5d-b73e-42c3edbde00a
-- sent /quotas throttled-1 01a2f546-1927-7b8b-9290-d98f094fa402
-- sent /steps/1 checkpoint 01a2f546-1a7e-7243-a727-3e27c2cfb172
-- sent /steps/2 checkpoint 01a2f546-1a7e-7243-a727-3e27c2cfb172-s1
-- sent /ticks unnamed 01a2f546-12e0-777f-b80c-0ada744fb093

SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox` (
  `id` binary(16) NOT NULL DEFAULT unhex(concat(lpad(hex(timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)) DIV 1000 + floor(rand())),12,'0'),'7',lpad(hex(microsecond(utc_timestamp(6)) MOD 1000 * 4 + floor(rand() * 4)),3,'0'),hex(8 + floor(rand() * 4)),left(sha2(concat(uuid(),rand()),256),15))),
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) DEFAULT NULL,
  `payload` longtext NOT NULL,
  `headers` mediumtext NOT NULL DEFAULT '{}',
  `dedup_key` varbinary(1001) DEFAULT NULL,
  `state` varchar(11) NOT NULL DEFAULT 'pending',
  `attempts` int(11) NOT NULL DEFAULT 0,
  `available_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `lease_id` binary(16) DEFAULT NULL,
  `lapses` int(11) NOT NULL DEFAULT 0,
  `last_error` text DEFAULT NULL,
  `reason` varchar(100) DEFAULT NULL,
  `expires_at` datetime(6) DEFAULT NULL,
  `created_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `delivered_at` datetime(6) DEFAULT NULL,
  `dead_at` datetime(6) DEFAULT NULL,
  `history` mediumtext NOT NULL DEFAULT '[]',
  `checkpoint` mediumblob DEFAULT NULL,
  `seq` bigint(20) NOT NULL AUTO_INCREMENT,
  `phase` varbinary(11) GENERATED ALWAYS AS (case when `state` in ('pending','processing') then 'live' else `state` end) STORED,
  `ended_at` datetime(6) GENERATED ALWAYS AS (case `state` when 'delivered' then `delivered_at` when 'dead' then `dead_at` end) STORED,
  PRIMARY KEY (`id`),
  UNIQUE KEY `dedup` (`dedup_key`,`topic`),
  KEY `due` (`topic`,`phase`,`available_at`,`id`),
  KEY `waiting` (`key`,`topic`,`phase`,`seq`),
  KEY `ended` (`phase`,`ended_at`,`id`),
  KEY `published` (`seq`),
  CONSTRAINT `outbox_topic_check` CHECK (octet_length(`topic`) between 1 and 1000 and locate(X'00',`topic`) = 0),
  CONSTRAINT `outbox_key_check` CHECK (octet_length(`key`) <= 1000 and locate(X'00',`key`) = 0),
  CONSTRAINT `outbox_dedup_key_check` CHECK (octet_length(`dedup_key`) <= 1000),
  CONSTRAINT `outbox_payload_check` CHECK (json_valid(`payload`)),
  CONSTRAINT `outbox_headers_check` CHECK (json_valid(`headers`) and json_type(`headers`) = 'OBJECT'),
  CONSTRAINT `outbox_row_check` CHECK (cast(`state` as char charset binary) in ('pending','processing','held','delivered','dead') and `attempts` >= 0 and `lapses` >= 0 and json_valid(`history`) and json_type(`history`) = 'ARRAY')
) ENGINE=InnoDB AUTO_INCREMENT=65 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54612E0777FB80C0ADA744FB093,'ticks','ticks','{\"schedule\":\"ticks\",\"scheduled_at\":\"2027-01-08T12:29:00+00:00\"}','{\"outboxd-schedule\":\"ticks\",\"outboxd-scheduled-at\":\"2027-01-08T12:29:00+00:00\"}',NULL,'delivered',1,'2027-01-08 12:29:10.118102',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:00.010110','2027-01-08 12:29:00.264838',NULL,'[{\"attempt\": 1, \"took_ms\": 104, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for unnamed\", \"digest\": \"888ad6309982094c638a8cb0b0861783a88fe83c665c431ea8889c13ed0c426c\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ticks\", \"ms\": 18, \"same\": true}], \"at_ms\": 1799411340264}]',NULL,1,'delivered','2027-01-08 12:29:00.264838');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546158A7BDA951FFD7409628BD0,'orders',NULL,'{\"name\": \"delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}','order-1','delivered',1,'2027-01-08 12:29:10.787565',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:00.683263','2027-01-08 12:29:00.969758',NULL,'[{\"attempt\": 1, \"took_ms\": 106, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for delivered\", \"digest\": \"ad2ff54e921d3cb8cabc588e91f4193e80be7547f1b9b9881f3327be39ee4860\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 24, \"same\": true}], \"at_ms\": 1799411340969}]',NULL,2,'delivered','2027-01-08 12:29:00.969758');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54616867BDBB406BF6B009F3D98,'orders',NULL,'{\"name\": \"retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',1,'2027-01-08 12:30:01.251230',NULL,0,'responded with 500: status 500 for retrying','retry',NULL,'2027-01-08 12:29:00.937063',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 52, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying\", \"http_status\": 500, \"response\": \"status 500 for retrying\", \"digest\": \"ad2ff54e921d3cb8cabc588e91f4193e80be7547f1b9b9881f3327be39ee4860\", \"request\": \"POST http://receiver.invalid/orders\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 39, \"same\": true}], \"at_ms\": 1799411341251}]',NULL,3,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54616987182847CCEBB8F346600,'orders',NULL,'{\"name\": \"dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:29:11.158942',NULL,0,'responded with 410: status 410 for dead','cancelled',NULL,'2027-01-08 12:29:00.952274',NULL,'2027-01-08 12:29:01.230763','[{\"attempt\": 1, \"took_ms\": 34, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for dead\", \"http_status\": 410, \"response\": \"status 410 for dead\", \"digest\": \"ad2ff54e921d3cb8cabc588e91f4193e80be7547f1b9b9881f3327be39ee4860\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 21, \"same\": true}], \"at_ms\": 1799411341230}]',NULL,4,'dead','2027-01-08 12:29:01.230763');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546169A7914A2C0333560FA5E80,'orders',NULL,'{\"name\": \"discarded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:29:11.158942',NULL,0,'discarded by an operator','discarded',NULL,'2027-01-08 12:29:00.954688',NULL,'2027-01-08 12:29:04.346286','[{\"attempt\": 1, \"took_ms\": 22, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for discarded\", \"http_status\": 410, \"response\": \"status 410 for discarded\", \"digest\": \"ad2ff54e921d3cb8cabc588e91f4193e80be7547f1b9b9881f3327be39ee4860\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 11, \"same\": true}], \"at_ms\": 1799411341251}]',NULL,5,'dead','2027-01-08 12:29:04.346286');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461766740FABA2E0C9009D537B,'orders',NULL,'{\"name\": \"expired\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:11.284460',NULL,0,NULL,NULL,'2027-01-08 12:29:01.258444','2027-01-08 12:29:01.158444','2027-01-08 12:29:01.402075',NULL,'[{\"attempt\": 1, \"took_ms\": 39, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for expired\", \"digest\": \"ad2ff54e921d3cb8cabc588e91f4193e80be7547f1b9b9881f3327be39ee4860\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 33, \"same\": true}], \"at_ms\": 1799411341402}]',NULL,6,'delivered','2027-01-08 12:29:01.402075');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54617C77AD3B91BA962B753E035,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-08 12:29:11.622865',NULL,0,'responded with 410: status 410 for blocked-1','cancelled',NULL,'2027-01-08 12:29:01.255798',NULL,'2027-01-08 12:29:01.723817','[{\"attempt\": 1, \"took_ms\": 47, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for blocked-1\", \"http_status\": 410, \"response\": \"status 410 for blocked-1\", \"digest\": \"450316f71d3f5821eb88dcd474d2dfff41bba56f717bcadd46ad1875f5973ad5\", \"request\": \"POST http://receiver.invalid/ledger\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 20, \"same\": true}], \"at_ms\": 1799411341723}]',NULL,7,'dead','2027-01-08 12:29:01.723817');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54617C874318DEAB69B9ED822F9,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:29:01.256324',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.256324',NULL,NULL,'[]',NULL,8,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54617C976F8B29F2D24E8BDC343,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:29:01.257516',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.257516',NULL,NULL,'[]',NULL,9,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546189B76618A9A370B2FC5EB49,'ledger','retrying','{\"name\": \"retrying-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:30:01.993472',NULL,0,'responded with 500: status 500 for retrying-1','retry',NULL,'2027-01-08 12:29:01.467575',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 27, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying-1\", \"http_status\": 500, \"response\": \"status 500 for retrying-1\", \"digest\": \"450316f71d3f5821eb88dcd474d2dfff41bba56f717bcadd46ad1875f5973ad5\", \"request\": \"POST http://receiver.invalid/ledger\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 21, \"same\": true}], \"at_ms\": 1799411341993}]',NULL,10,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54618A47F24B8D8EBD7CBC6B060,'ledger','retrying','{\"name\": \"retrying-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:29:01.477166',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.477166',NULL,NULL,'[]',NULL,11,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54619277B8B9290D98F094FA402,'quotas','throttled','{\"name\": \"throttled-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:30:02.030538',NULL,0,'responded with 429: status 429 for throttled-1','retry',NULL,'2027-01-08 12:29:01.607875',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 44, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 429: status 429 for throttled-1\", \"http_status\": 429, \"response\": \"status 429 for throttled-1\", \"digest\": \"9ef560bf31018de29e07a6e7b77e913a12c8b23844a93c1bc9a4a86c0a53ff53\", \"request\": \"POST http://receiver.invalid/quotas\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 60000, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/quotas\", \"ms\": 24, \"same\": true}], \"at_ms\": 1799411342030}]',NULL,12,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54619DB7799B4740F8323CF0306,'events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:11.983911',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.787664','2027-01-08 12:29:02.230853',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799411342230}]',NULL,13,'delivered','2027-01-08 12:29:02.230853');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54619DE7B70ACF5084392B9F161,'events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:11.983911',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.790821','2027-01-08 12:29:02.230853',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799411342230}]',NULL,14,'delivered','2027-01-08 12:29:02.230853');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461A1777309A04D1C261644994,'events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:12.094607',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.847573','2027-01-08 12:29:02.230853',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799411342230}]',NULL,15,'delivered','2027-01-08 12:29:02.230853');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461A1A799B91FBE51CF976ECBF,'events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:12.230116',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.850718','2027-01-08 12:29:02.364956',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799411342364}]',NULL,16,'delivered','2027-01-08 12:29:02.364956');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461A7E7243A7273E27C2CFB172,'verbs',NULL,'{\"name\": \"checkpoint\", \"do\": \"steps\", \"url\": \"http://receiver.invalid/steps\", \"topic\": \"receipts\"}','{}',NULL,'pending',1,'2027-01-08 12:30:02.443224',NULL,0,'step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })','retry',NULL,'2027-01-08 12:29:01.950241',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 196, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"step 2: Ok(Response { status: 500, headers: [(\\\"content-length\\\", \\\"25\\\"), (\\\"connection\\\", \\\"close\\\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })\", \"http_status\": 500, \"response\": \"status 500 for checkpoint\", \"digest\": \"7ec574e9915e7b200c5c580ba4591a091580b428c17595b869e2294368309d36\", \"request\": \"POST http://receiver.invalid/steps/2\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/steps/1\", \"ms\": 50, \"status\": 200, \"response\": \"status 200 for checkpoint\", \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"25\"]]}, {\"to\": \"POST http://receiver.invalid/steps/2\", \"step\": 1, \"ms\": 18, \"same\": true}], \"at_ms\": 1799411342443}]',0x0000000163686172676564,17,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FCA42A298A12CF2562,'lake/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-19db-7799-b474-0f8323cf0306\", \"outboxd-stable-id\": \"01a2f546-19db-8bfc-92ac-38d1536f0a62\"}',NULL,'delivered',1,'2027-01-08 12:29:12.425265',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.787664','2027-01-08 12:29:02.612618',NULL,'[{\"attempt\": 1, \"took_ms\": 90, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-retrying\", \"digest\": \"bfef95f799f403d319e26dfa7492903391dc7c38e026afd9888eb10558934713\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 69, \"same\": true}], \"at_ms\": 1799411342612}]',NULL,19,'delivered','2027-01-08 12:29:02.612618');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FCB6510836BBC44044,'lake/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-19de-7b70-acf5-084392b9f161\", \"outboxd-stable-id\": \"01a2f546-19de-8d83-b2fa-14a127c4b505\"}',NULL,'delivered',1,'2027-01-08 12:29:12.425265',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.790821','2027-01-08 12:29:02.676424',NULL,'[{\"attempt\": 1, \"took_ms\": 145, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-dead\", \"digest\": \"bfef95f799f403d319e26dfa7492903391dc7c38e026afd9888eb10558934713\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 55, \"same\": true}], \"at_ms\": 1799411342676}]',NULL,21,'delivered','2027-01-08 12:29:02.676424');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FD9AD8FB0936F5F94F,'crm/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-19de-7b70-acf5-084392b9f161\", \"outboxd-stable-id\": \"01a2f546-19de-8cd4-8226-8ecbbae55566\"}',NULL,'dead',1,'2027-01-08 12:29:12.425265',NULL,0,'responded with 410: status 410 for copy-dead','cancelled',NULL,'2027-01-08 12:29:01.790821',NULL,'2027-01-08 12:29:02.644959','[{\"attempt\": 1, \"took_ms\": 148, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for copy-dead\", \"http_status\": 410, \"response\": \"status 410 for copy-dead\", \"digest\": \"4b9c6f6e7214e98d99efcc1ca9d513c00104782722cd53d6937afd884a23c08e\", \"request\": \"POST http://receiver.invalid/crm\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 91, \"same\": true}], \"at_ms\": 1799411342644}]',NULL,20,'dead','2027-01-08 12:29:02.644959');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FDA09AA251131423A1,'crm/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-1a17-7730-9a04-d1c261644994\", \"outboxd-stable-id\": \"01a2f546-1a17-8fd8-a2eb-ec0109d40623\"}',NULL,'delivered',1,'2027-01-08 12:29:12.425265',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.847573','2027-01-08 12:29:02.644959',NULL,'[{\"attempt\": 1, \"took_ms\": 150, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-1\", \"digest\": \"4b9c6f6e7214e98d99efcc1ca9d513c00104782722cd53d6937afd884a23c08e\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 126, \"same\": true}], \"at_ms\": 1799411342644}]',NULL,22,'delivered','2027-01-08 12:29:02.644959');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FEA6F503AEEB6F566B,'crm/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-19db-7799-b474-0f8323cf0306\", \"outboxd-stable-id\": \"01a2f546-19db-8ab2-aa48-bd6153edef26\"}',NULL,'pending',1,'2027-01-08 12:30:02.612618',NULL,0,'responded with 500: status 500 for copy-retrying','retry',NULL,'2027-01-08 12:29:01.787664',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 90, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-retrying\", \"http_status\": 500, \"response\": \"status 500 for copy-retrying\", \"digest\": \"4b9c6f6e7214e98d99efcc1ca9d513c00104782722cd53d6937afd884a23c08e\", \"request\": \"POST http://receiver.invalid/crm\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 32, \"same\": true}], \"at_ms\": 1799411342612}]',NULL,18,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B4076FFAF10BC9A61E00F31,'lake/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-1a17-7730-9a04-d1c261644994\", \"outboxd-stable-id\": \"01a2f546-1a17-87f6-81fb-6d13ae8b98c4\"}',NULL,'pending',1,'2027-01-08 12:30:02.640759',NULL,0,'responded with 500: status 500 for copy-ordered-1','retry',NULL,'2027-01-08 12:29:01.847573',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 86, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-ordered-1\", \"http_status\": 500, \"response\": \"status 500 for copy-ordered-1\", \"digest\": \"bfef95f799f403d319e26dfa7492903391dc7c38e026afd9888eb10558934713\", \"request\": \"POST http://receiver.invalid/lake\", \"wait\": {\"cause\": 141298521, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 44, \"same\": true}], \"at_ms\": 1799411342640}]',NULL,23,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461B47774CBE547662A9F13FD5,'invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-08 12:29:12.340022',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:02.151607','2027-01-08 12:29:02.407449',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411342407}]',NULL,25,'delivered','2027-01-08 12:29:02.407449');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461BF87849956AA1E9C1DD98C7,'crm/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-1a1a-799b-91fb-e51cf976ecbf\", \"outboxd-stable-id\": \"01a2f546-1a1a-8d23-9edc-63d4b4e4ec9c\"}',NULL,'delivered',1,'2027-01-08 12:29:12.425265',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.850718','2027-01-08 12:29:02.644959',NULL,'[{\"attempt\": 1, \"took_ms\": 144, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-2\", \"digest\": \"4b9c6f6e7214e98d99efcc1ca9d513c00104782722cd53d6937afd884a23c08e\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 76, \"same\": true}], \"at_ms\": 1799411342644}]',NULL,26,'delivered','2027-01-08 12:29:02.644959');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461BF8784B96A7D8BA8E2B99DA,'lake/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-1a1a-799b-91fb-e51cf976ecbf\", \"outboxd-stable-id\": \"01a2f546-1a1a-829c-b411-1a163e90df49\"}',NULL,'held',0,'2027-01-08 12:29:02.328530',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:01.850718',NULL,NULL,'[]',NULL,27,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461C4678B2847DE4FEBE5C2C62,'hooks/invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f546-1b47-774c-be54-7662a9f13fd5\", \"outboxd-stable-id\": \"01a2f546-1b47-8603-a75a-d31f24e1a7d4\"}',NULL,'delivered',1,'2027-01-08 12:29:12.559103',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:02.151607','2027-01-08 12:29:02.624294',NULL,'[{\"attempt\": 1, \"took_ms\": 11, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411342624}]',NULL,29,'delivered','2027-01-08 12:29:02.624294');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461D1F7AAC8ADE260377ECCBFF,'hooks/@endpoints','ep_01a2f54541e67620a4454c3f9cdce0ea','{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f546-1b47-774c-be54-7662a9f13fd5\", \"outboxd-stable-id\": \"01a2f546-1b47-8603-a75a-d31f24e1a7d4\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2f546-1c46-78b2-847d-e4febe5c2c62\"}',NULL,'delivered',1,'2027-01-08 12:29:12.722528',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:02.151607','2027-01-08 12:29:02.793857',NULL,'[{\"attempt\": 1, \"took_ms\": 43, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for webhook-delivered\", \"digest\": \"58021f66c22d1a554db1ca93926cc3af3c2d97e5254b4a79e1752121911691f3\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 11, \"same\": true}], \"at_ms\": 1799411342793}]',NULL,30,'delivered','2027-01-08 12:29:02.793857');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461E357353AE4308437F1A50DD,'invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-08 12:29:13.067375',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:02.901345','2027-01-08 12:29:03.116690',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411343116}]',NULL,31,'delivered','2027-01-08 12:29:03.116690');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461EC8706EA6F294CCE6424B51,'invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\"}',NULL,'delivered',1,'2027-01-08 12:29:13.182530',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:03.048177','2027-01-08 12:29:03.241286',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411343241}]',NULL,32,'delivered','2027-01-08 12:29:03.241286');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461F0C71788736679AEA7664FC,'hooks/invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f546-1e35-7353-ae43-08437f1a50dd\", \"outboxd-stable-id\": \"01a2f546-1e35-83fb-86b0-7a497e450e85\"}',NULL,'delivered',1,'2027-01-08 12:29:13.182530',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:02.901345','2027-01-08 12:29:03.284676',NULL,'[{\"attempt\": 1, \"took_ms\": 15, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411343284}]',NULL,33,'delivered','2027-01-08 12:29:03.284676');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461F687F5DB73E42C3EDBDE00A,'payments',NULL,'{\"name\": \"recorded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-08 12:29:13.347141',NULL,0,'responded with 410: status 410 for recorded','cancelled',NULL,'2027-01-08 12:29:03.209109',NULL,'2027-01-08 12:29:03.389863','[{\"attempt\": 1, \"took_ms\": 33, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for recorded\", \"http_status\": 410, \"response\": \"status 410 for recorded\", \"digest\": \"1561b487b197280d544987c23c4ec5f0d72175155387e64ac85ee84f03dd0e5e\", \"request\": \"POST http://receiver.invalid/payments\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/payments\", \"ms\": 18, \"same\": true, \"content\": {\"headers\": [[\"content-type\", \"application/json\"], [\"idempotency-key\", \"01a2f546-1f68-7f5d-b73e-42c3edbde00a\"], [\"user-agent\", \"outboxd-webhook/0.2.0\"], [\"webhook-id\", \"01a2f546-1f68-7f5d-b73e-42c3edbde00a\"], [\"webhook-timestamp\", \"1799411343\"]], \"body_bytes\": 93, \"payload\": 1546916635, \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"23\"]]}}], \"at_ms\": 1799411343389}]',NULL,34,'dead','2027-01-08 12:29:03.389863');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461F887B6EAB6E3AA1C37F32CA,'hooks/invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2f546-1ec8-706e-a6f2-94cce6424b51\", \"outboxd-stable-id\": \"01a2f546-1ec8-87de-a834-d2959c631831\"}',NULL,'delivered',1,'2027-01-08 12:29:13.286171',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:03.048177','2027-01-08 12:29:03.329857',NULL,'[{\"attempt\": 1, \"took_ms\": 9, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411343329}]',NULL,35,'delivered','2027-01-08 12:29:03.329857');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461FB4704AA17543438860B821,'hooks/@endpoints','ep_01a2f54541e67620a4454c3f9cdce0ea','{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f546-1e35-7353-ae43-08437f1a50dd\", \"outboxd-stable-id\": \"01a2f546-1e35-83fb-86b0-7a497e450e85\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2f546-1f0c-7178-8736-679aea7664fc\"}',NULL,'pending',1,'2027-01-08 12:30:03.594852',NULL,0,'responded with 500: status 500 for webhook-retrying','retry',NULL,'2027-01-08 12:29:02.901345',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 70, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for webhook-retrying\", \"http_status\": 500, \"response\": \"status 500 for webhook-retrying\", \"digest\": \"58021f66c22d1a554db1ca93926cc3af3c2d97e5254b4a79e1752121911691f3\", \"request\": \"POST http://receiver.invalid/acme\", \"wait\": {\"cause\": 2586767007, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 19, \"same\": true}], \"at_ms\": 1799411343594}]',NULL,36,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5461FE173E7BA2169F5DAE904B5,'hooks/@endpoints','ep_01a2f54543087416adece374fac4aee9','{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2f546-1ec8-706e-a6f2-94cce6424b51\", \"outboxd-stable-id\": \"01a2f546-1ec8-87de-a834-d2959c631831\", \"outboxd-tenant\": \"globex\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2f546-1f88-7b6e-ab6e-3aa1c37f32ca\"}',NULL,'dead',1,'2027-01-08 12:29:13.455291',NULL,0,'tenant \"globex\" has a disabled endpoint, \"ep_01a2f54543087416adece374fac4aee9\"; enable it, and resend what it missed','endpoint-disabled',NULL,'2027-01-08 12:29:03.048177',NULL,'2027-01-08 12:29:03.526955','[{\"attempt\": 1, \"took_ms\": 24, \"result\": \"dead\", \"reason\": \"endpoint-disabled\", \"error\": \"tenant \\\"globex\\\" has a disabled endpoint, \\\"ep_01a2f54543087416adece374fac4aee9\\\"; enable it, and resend what it missed\", \"at_ms\": 1799411343526}]',NULL,37,'dead','2027-01-08 12:29:03.526955');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54625D77F6189312C597C130EFE,'orders',NULL,'{\"name\": \"in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:29:14.964451',0xBA035A4F8DE14C818FDEF0DA68283FF5,0,NULL,NULL,NULL,'2027-01-08 12:29:04.856126',NULL,NULL,'[]',NULL,38,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546262776E6910E26F0D1F4D528,'ledger','in-flight','{\"name\": \"in-flight-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:29:15.050495',0x55566B0E695C4267A4C6A21364001C5C,0,NULL,NULL,NULL,'2027-01-08 12:29:04.935588',NULL,NULL,'[]',NULL,39,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546263A7931BC964714426F0332,'ledger','in-flight','{\"name\": \"in-flight-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:29:04.954734',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:04.954734',NULL,NULL,'[]',NULL,40,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546267D7703866032E42F908C71,'events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:29:15.080367',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:05.021558','2027-01-08 12:29:05.156303',NULL,'[{\"attempt\": 1, \"took_ms\": 1, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799411345156}]',NULL,41,'delivered','2027-01-08 12:29:05.156303');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54626E57133BD97492107399F12,'orders','cancelled','{\"name\": \"cancelled-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:29:15.162846',0x934AF00558AD4B7E97D296943D79C0D0,0,NULL,NULL,NULL,'2027-01-08 12:29:05.125209',NULL,NULL,'[]',NULL,42,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54626FB7D1CB0EEB88E56817471,'crm/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-267d-7703-8660-32e42f908c71\", \"outboxd-stable-id\": \"01a2f546-267d-878f-a27d-5ec5f004616a\"}',NULL,'processing',1,'2027-01-08 12:29:15.236249',0xC3D479A7E3D5415FBA170F80EF203951,0,NULL,NULL,NULL,'2027-01-08 12:29:05.021558',NULL,NULL,'[]',NULL,43,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54626FB7D1FAD941D1B05511DCE,'lake/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f546-267d-7703-8660-32e42f908c71\", \"outboxd-stable-id\": \"01a2f546-267d-8d14-9b87-dfb4ba95233d\"}',NULL,'delivered',1,'2027-01-08 12:29:15.236249',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:05.021558','2027-01-08 12:29:05.263761',NULL,'[{\"attempt\": 1, \"took_ms\": 5, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-in-flight\", \"digest\": \"bfef95f799f403d319e26dfa7492903391dc7c38e026afd9888eb10558934713\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 4, \"same\": true}], \"at_ms\": 1799411345263}]',NULL,44,'delivered','2027-01-08 12:29:05.263761');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54627877B08AD247AC8392D076E,'invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'delivered',1,'2027-01-08 12:29:15.416942',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:05.287839','2027-01-08 12:29:05.448868',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411345448}]',NULL,46,'delivered','2027-01-08 12:29:05.448868');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54627D97C5483409264432A3F31,'payments',NULL,'{\"name\": \"in-doubt\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:29:15.472936',0x15E2B02935CA4EC78AB092D7176F0866,0,NULL,NULL,NULL,'2027-01-08 12:29:05.369922',NULL,NULL,'[]',NULL,47,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546282871F2A00985FF04B376AA,'hooks/invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2f546-2787-7b08-ad24-7ac8392d076e\", \"outboxd-stable-id\": \"01a2f546-2787-8363-ad1f-317e55287760\"}',NULL,'delivered',1,'2027-01-08 12:29:15.497000',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:05.287839','2027-01-08 12:29:05.532334',NULL,'[{\"attempt\": 1, \"took_ms\": 5, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799411345532}]',NULL,48,'delivered','2027-01-08 12:29:05.532334');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F546287B7B8AB9ABA6C41B969AEB,'hooks/@endpoints','ep_01a2f545445372198e05aa0f7fb29d17','{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2f546-2787-7b08-ad24-7ac8392d076e\", \"outboxd-stable-id\": \"01a2f546-2787-8363-ad1f-317e55287760\", \"outboxd-tenant\": \"initech\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2f546-2828-71f2-a009-85ff04b376aa\"}',NULL,'processing',1,'2027-01-08 12:29:15.578472',0x5EA1AF69C1E94CA4A12F9ADCBF421BE3,0,NULL,NULL,NULL,'2027-01-08 12:29:05.287839',NULL,NULL,'[]',NULL,49,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54629B27583835AECBC23539A6C,'orders','customer-7','{\"name\": \"waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',0,'2027-01-08 12:29:05.846762',NULL,0,NULL,NULL,'2126-12-15 12:29:05.846762','2027-01-08 12:29:05.846762',NULL,NULL,'[]',NULL,50,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462A107CAAA662BF6EAB512F28,'orders',NULL,'{\"name\": \"delayed\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2126-12-15 12:29:05.936943',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:05.936943',NULL,NULL,'[]',NULL,51,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462A9377DFA5A268E47A14E410,'reports',NULL,'{\"name\": \"paused\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.067637',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.067637',NULL,NULL,'[]',NULL,52,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462AEB7618B6EE960074355590,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.155520',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.155520',NULL,NULL,'[]',NULL,53,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462B3B7B289BC8991338020ADC,'ledger','waiting','{\"name\": \"waiting-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.235948',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.235948',NULL,NULL,'[]',NULL,54,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462B3C76EDAB8E060639A75479,'ledger','waiting','{\"name\": \"waiting-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.236519',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.236519',NULL,NULL,'[]',NULL,55,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462B427CF4972A4A289FBD82FD,'ledger','waiting','{\"name\": \"waiting-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.242956',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.242956',NULL,NULL,'[]',NULL,56,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462B7F7BE9B8681A16E5C5AA5A,'quotas','throttled','{\"name\": \"throttled-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.303896',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.303896',NULL,NULL,'[]',NULL,57,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462BC67CCA98C9CDC174CFA934,'events',NULL,'{\"name\": \"copy-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.374948',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.374948',NULL,NULL,'[]',NULL,58,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462C1A7C6B99AAFC4C206E30F3,'invoices',NULL,'{\"name\": \"webhook-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'pending',0,'2027-01-08 12:29:06.458954',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.458954',NULL,NULL,'[]',NULL,59,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462D1379A4AE45E0C3BDB44C44,'orders',NULL,'\"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w==\"','{\"outboxd-content-type\": \"application/x-protobuf\"}',NULL,'pending',0,'2027-01-08 12:29:06.707753',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.707753',NULL,NULL,'[]',NULL,61,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462DAC77329CF368116F6AD21C,'orders','cart-1','{\"name\": \"replacement\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.778534',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.860534',NULL,NULL,'[]',NULL,63,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5462E1373A1966198B1973E59AC,'reports','report-1','{\"name\": \"replaced-after-the-upgrade\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:29:06.963409',NULL,0,NULL,NULL,NULL,'2027-01-08 12:29:06.963409',NULL,NULL,'[]',NULL,64,'live',NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_control` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL DEFAULT '',
  `paused_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799411329822}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799411329822}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799411329822}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','copies have stable IDs',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','the IDs of ticks are derived from: "01a2f545-4f09-7524-9e65-d15bb1b72d43"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","crm"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","hooks"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","lake"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","ledger"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","orders"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","payments"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","quotas"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this environment has loaded this plugin: ["production","ticks"]',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this outbox belongs to the environment "production"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"crm","number":1,"id":"a18deea53fa90cb0109f789f5cc890d4f342dd69af3ce4263c0e29957f45edcf"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"hooks","number":1,"id":"8d594262dfaae086e4f3e623125eb74467bc4573372e2c1442243e0773975923"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"lake","number":1,"id":"1d115e40113024259deb4c5a9ed04fd011ae117b64e68acb7e0174e186882227"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"orders","number":1,"id":"dec574794aeb8f59ef881e62808d0013b5607fff9829a02f2261d2c699b1d352"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"ticks","number":1,"id":"5927b9ce4ca0cc212fc82586d375daf512db8e37c1027ab64540f7ffdee805b4"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f546-26e5-7133-bd97-492107399f12',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f546-26e5-7133-bd97-492107399f12 cancelled series',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f546-2c67-72b3-a16a-846eaf252fc0 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f546-2d5a-7342-a7c9-2b2864c35c94 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('reports','','2027-01-08 12:29:04.680903');
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `outbox_endpoint_deliveries` AS SELECT
 NULL AS `endpoint_id`,
 NULL AS `tenant`,
 NULL AS `id`,
 NULL AS `message_id`,
 NULL AS `topic`,
 NULL AS `status`,
 NULL AS `attempts`,
 NULL AS `created_at`,
 NULL AS `last_attempt_at`,
 NULL AS `next_attempt_at`,
 NULL AS `http_status`,
 NULL AS `response`,
 NULL AS `reason`,
 NULL AS `error` */;
SET character_set_client = @saved_cs_client;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_endpoints` (
  `id` varchar(64) NOT NULL,
  `tenant` varbinary(256) NOT NULL,
  `slot` int(11) NOT NULL,
  `url` text NOT NULL,
  `topics` mediumtext NOT NULL DEFAULT '["*"]',
  `headers` mediumtext NOT NULL DEFAULT '{}',
  `secret` varchar(255) NOT NULL,
  `previous_secret` varchar(255) DEFAULT NULL,
  `previous_secret_expires_at` datetime(6) DEFAULT NULL,
  `state` enum('enabled','disabled') NOT NULL DEFAULT 'enabled',
  `disabled_at` datetime(6) DEFAULT NULL,
  `disabled_reason` varchar(255) DEFAULT NULL,
  `failing_since` datetime(6) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `revision` bigint(20) NOT NULL DEFAULT 1,
  `created_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `updated_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`id`),
  UNIQUE KEY `tenant` (`tenant`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f54541e67620a4454c3f9cdce0ea','acme',1,'http://receiver.invalid/acme','[\"invoices\"]','{\"x-plan\":\"gold\"}','whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy','whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx','2027-01-09 12:28:07.391465','enabled',NULL,NULL,'2027-01-08 12:29:03.539313','responded with 500: status 500 for webhook-retrying',1,'2027-01-08 12:28:06.531874','2027-01-08 12:28:07.391465');
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f54543087416adece374fac4aee9','globex',1,'http://receiver.invalid/globex','[\"*\"]','{}','whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx',NULL,NULL,'disabled','2027-01-08 12:28:07.738872','unpaid',NULL,NULL,2,'2027-01-08 12:28:06.826697','2027-01-08 12:28:07.738872');
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f545445372198e05aa0f7fb29d17','initech',1,'http://receiver.invalid/initech','[\"*\"]','{}','whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x',NULL,NULL,'enabled',NULL,NULL,NULL,NULL,1,'2027-01-08 12:28:07.136596','2027-01-08 12:28:07.136596');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_interventions` (
  `id` varchar(36) NOT NULL,
  `made_at` datetime(6) NOT NULL,
  `who` text NOT NULL,
  `via` text NOT NULL,
  `action` text NOT NULL,
  `what` text NOT NULL,
  `changed` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `made_at` (`made_at`,`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-40b8-7151-a4ce-17e4ad8ce194','2027-01-08 12:28:06.202619','operator@laptop','command','stamp','environment \"production\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-4208-7679-9732-d44fee9d1b06','2027-01-08 12:28:06.537734','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f54541e67620a4454c3f9cdce0ea\" of tenant \"acme\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-4336-7551-b211-4569276f5a75','2027-01-08 12:28:06.843041','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f54543087416adece374fac4aee9\" of tenant \"globex\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-4461-724d-9f3c-cd18720d2a49','2027-01-08 12:28:07.146780','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f545445372198e05aa0f7fb29d17\" of tenant \"initech\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-454b-729b-a817-b84a17e2e6c9','2027-01-08 12:28:07.385255','operator@laptop','command','rotate-endpoint','endpoint \"ep_01a2f54541e67620a4454c3f9cdce0ea\" of tenant \"acme\": grace period of 86400 s',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-46a5-7715-97ba-717075956034','2027-01-08 12:28:07.718609','operator@laptop','command','disable-endpoint','endpoint \"ep_01a2f54543087416adece374fac4aee9\" of tenant \"globex\": \"unpaid\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f546-23c7-7289-910d-dcedaafcc965','2027-01-08 12:29:04.330673','operator@laptop','command','discard','01a2f546-169a-7914-a2c0-333560fa5e80',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f546-2524-75e1-9c38-ba1bd211a5b8','2027-01-08 12:29:04.678676','operator@laptop','command','pause','topic \"reports\"',1);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_keys` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL,
  `head` binary(16) DEFAULT NULL,
  `turns` mediumtext NOT NULL DEFAULT '[]',
  `free_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `failures` bigint(20) NOT NULL DEFAULT 0,
  `cause` varchar(100) DEFAULT NULL,
  `is_free` tinyint(1) GENERATED ALWAYS AS (`head` is null) STORED,
  PRIMARY KEY (`topic`,`key`),
  KEY `free` (`topic`,`is_free`,`free_at`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2f54541e67620a4454c3f9cdce0ea',0x01A2F5461FB4704AA17543438860B821,'[]','2027-01-08 12:29:03.559000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2f545445372198e05aa0f7fb29d17',0x01A2F546287B7B8AB9ABA6C41B969AEB,'[\"01A2F546287B7B8AB9ABA6C41B969AEB\"]','2027-01-08 12:29:05.561000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('lake/events','ordered',0x01A2F5461B4076FFAF10BC9A61E00F31,'[]','2027-01-08 12:29:02.435000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger',0x5A6FC3AB,0x01A2F54617C77AD3B91BA962B753E035,'[]','2027-01-08 12:29:01.478000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','in-flight',0x01A2F546262776E6910E26F0D1F4D528,'[]','2027-01-08 12:29:04.993000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','retrying',0x01A2F546189B76618A9A370B2FC5EB49,'[]','2027-01-08 12:29:01.712000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('quotas','throttled',NULL,'[]','2027-01-08 12:30:02.012000',5,'retry-after',1);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_limits` (
  `name` varbinary(255) NOT NULL,
  `revision` bigint(20) NOT NULL,
  `relay_shares` mediumblob NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_limits` (`name`, `revision`, `relay_shares`) VALUES ('bank',4,'{"last_start_us":1799411345398542,"handed_over_us":0,"relays":[{"relay":12890906528928701659,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799411345398542,"plugins":[],"renewed_us":1799411345635322,"expires_us":1799411355635322}]}');
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `outbox_readable` AS SELECT
 NULL AS `id`,
 NULL AS `topic`,
 NULL AS `key`,
 NULL AS `dedup_key`,
 NULL AS `payload`,
 NULL AS `headers`,
 NULL AS `state`,
 NULL AS `attempts`,
 NULL AS `lapses`,
 NULL AS `reason`,
 NULL AS `last_error`,
 NULL AS `created_at`,
 NULL AS `available_at`,
 NULL AS `expires_at`,
 NULL AS `delivered_at`,
 NULL AS `dead_at`,
 NULL AS `history` */;
SET character_set_client = @saved_cs_client;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_replacements` (
  `topic` varbinary(1001) NOT NULL,
  `replace_key` varbinary(1001) NOT NULL,
  `message_id` binary(16) DEFAULT NULL,
  `spared_id` binary(16) DEFAULT NULL,
  `first_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `due_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `is_forced` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`topic`,`replace_key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cart-1',0x01A2F5462DAC77329CF368116F6AD21C,NULL,'2027-01-08 12:29:06.777244','2027-01-08 12:29:06.777244',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('reports','report-1',0x01A2F5462E1373A1966198B1973E59AC,NULL,'2027-01-08 12:29:06.954973','2027-01-08 12:29:06.954973',0);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_schedules` (
  `name` varbinary(1000) NOT NULL,
  `timetable` varbinary(1000) NOT NULL,
  `since_ms` bigint(20) NOT NULL,
  `last_tick_ms` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_schedules` (`name`, `timetable`, `since_ms`, `last_tick_ms`) VALUES ('ticks','* * * * * (UTC)',1799411289881,1799411340000);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_tallies` (
  `slot_ms` bigint(20) NOT NULL,
  `slot` bigint(20) NOT NULL,
  `topic` varbinary(500) NOT NULL,
  `cause` varbinary(500) NOT NULL,
  `delivered` bigint(20) NOT NULL,
  `failed` bigint(20) NOT NULL,
  `waited_ms` bigint(20) NOT NULL,
  PRIMARY KEY (`slot_ms`,`slot`,`topic`,`cause`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_versions` (
  `version` int(11) NOT NULL,
  `works_with` int(11) NOT NULL,
  `applied_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-32,0,'2027-01-08 12:28:04.623482');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-31,0,'2027-01-08 12:28:05.560817');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-30,0,'2027-01-08 12:28:05.506517');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-29,0,'2027-01-08 12:28:05.411544');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-28,0,'2027-01-08 12:28:05.452521');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-26,0,'2027-01-08 12:28:05.695465');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-25,0,'2027-01-08 12:28:05.667687');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-24,0,'2027-01-08 12:28:05.612739');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-23,0,'2027-01-08 12:28:05.577304');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-21,0,'2027-01-08 12:28:05.528650');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-19,0,'2027-01-08 12:28:05.489593');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-18,0,'2027-01-08 12:28:05.426686');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-16,0,'2027-01-08 12:28:05.476029');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-14,0,'2027-01-08 12:28:05.434274');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (5,5,'2027-01-08 12:28:04.617701');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (6,6,'2027-01-08 12:28:04.617401');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (7,7,'2027-01-08 12:28:04.602390');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (8,7,'2027-01-08 12:28:04.602164');
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_cancel`(
    old_topic longtext character set utf8mb4,
    old_key longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 14'
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare row_topic varbinary(1001) default left(cast(old_topic as binary), 1001);
    declare series_key varbinary(1001) default left(cast(old_key as binary), 1001);
    
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, if(m.topic = row_topic, null, cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary)), cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary)
        from `outbox` as m force index (waiting)
        where m.`key` = series_key
            and m.phase in ('live', 'held')
            and (m.topic = row_topic or (substring(m.topic, instr(m.topic, '/') + 1) = row_topic and cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary) is not null))
        union all
        
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary), cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary)
        from (select distinct topic from `outbox` force index (due)) as t
        straight_join (select _binary 'live' as phase union all select _binary 'held') as p
        straight_join `outbox` as m force index (due) on m.topic = t.topic and m.phase = p.phase
        where t.topic like '%/@endpoints'
            and if(m.topic like '%/@endpoints', cast(json_unquote(json_extract(m.headers, '$."outboxd-key"')) as binary), m.`key`) = series_key
            and if(m.topic like '%/@endpoints', cast(json_unquote(json_extract(m.headers, '$."outboxd-topic"')) as binary), substring(m.topic, instr(m.topic, '/') + 1)) = row_topic
        order by 1;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 6) >= 6 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'cancel and replace are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
    if old_topic is null or old_key is null then
        signal sqlstate '22004' set message_text = 'cancel needs a topic and a key; cancel a message without a key by its ID';
    end if;
    begin
        
        
        
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare found_original, found_series longblob;
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock, found_original, found_series;
            if found_id is null then
                leave each_message;
            end if;
            set found_uuid = lower(insert(insert(insert(insert(hex(found_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
            
            if needs_lock then
                
                select m.state, m.attempts > 0 or m.reason is not null into found_state, was_attempted
                from `outbox` as m force index (primary)
                where m.id = found_id
                for update;
            end if;
            if found_state in ('pending', 'held', 'dead') or (needs_lock and found_state is null) then
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, concat(found_uuid, ' deleted'));
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null), missing = missing + (found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
                
                set found_series = coalesce(found_series, found_original, found_uuid);
                if length(found_series) = 36 and length(series_key) <= 255 then
                    
                    insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_series, ' ', series_key, ' series'));
                end if;
            end if;
            if length(found_original) = 36 and row_topic is not null then
                
                insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_original, ' copied'));
            end if;
            
            if found_state = 'processing' then
                
                update `outbox` set dedup_key = null where id = found_id;
            end if;
        end loop;
        close candidates;
    end;
    
    if missing > 0 then
        begin
            declare candidates cursor for
                select m.id, m.topic, true, null, cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary)
                from `outbox` as m force index (waiting)
                where m.`key` = series_key
                    and m.topic = row_topic
                    and m.phase in ('live', 'held')
                    and (select 1 from `outbox_control` as c where c.topic = m.topic and c.`key` = cast(lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')) as binary)) is null
                for update;
            begin
        
        
        
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare found_original, found_series longblob;
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock, found_original, found_series;
            if found_id is null then
                leave each_message;
            end if;
            set found_uuid = lower(insert(insert(insert(insert(hex(found_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
            
            if needs_lock then
                
                select m.state, m.attempts > 0 or m.reason is not null into found_state, was_attempted
                from `outbox` as m force index (primary)
                where m.id = found_id
                for update;
            end if;
            if found_state in ('pending', 'held', 'dead') or (needs_lock and found_state is null) then
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, concat(found_uuid, ' deleted'));
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null), missing = missing + (found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
                
                set found_series = coalesce(found_series, found_original, found_uuid);
                if length(found_series) = 36 and length(series_key) <= 255 then
                    
                    insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_series, ' ', series_key, ' series'));
                end if;
            end if;
            if length(found_original) = 36 and row_topic is not null then
                
                insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_original, ' copied'));
            end if;
            
            if found_state = 'processing' then
                
                update `outbox` set dedup_key = null where id = found_id;
            end if;
        end loop;
        close candidates;
    end;
        end;
    end if;
    set @outbox_cancelled = cancelled, @outbox_attempted = attempted, @outbox_in_flight = in_flight;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_cancel_id`(old_id longtext character set utf8mb4)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 28'
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare original_id binary(16);
    declare row_topic, series_key varbinary(1001);
    declare original_phase varbinary(11) default 'delivered';
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, null, null
        from `outbox` as m force index (primary)
        where m.id = original_id
            and m.phase in ('live', 'held')
        union all
        
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null, cast(lower(old_id) as binary), null
        from (select distinct topic from `outbox` force index (due)) as t
        straight_join (select _binary 'live' as phase union all select _binary 'held') as p
        straight_join `outbox` as m force index (due) on m.topic = t.topic and m.phase = p.phase
        where original_phase = 'delivered'
            and instr(t.topic, '/') > 0
            and (row_topic is null or substring(t.topic, instr(t.topic, '/') + 1) in (row_topic, '@endpoints'))
            and cast(lower(old_id) as binary) in (cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary), cast(json_unquote(json_extract(m.headers, '$."outboxd-via"')) as binary), cast(json_unquote(json_extract(m.headers, '$."outboxd-stable-id"')) as binary))
        order by 1;
    declare continue handler for not found begin end;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 6) >= 6 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'cancel and replace are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
    if old_id is null or old_id not regexp '^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$' then
        signal sqlstate '22023' set message_text = 'cancel needs a message ID, written as a UUID with hyphens';
    end if;
    set original_id = unhex(replace(old_id, '-', ''));
    select m.topic, m.phase into row_topic, original_phase from `outbox` as m force index (primary) where m.id = original_id;
    begin
        
        
        
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare found_original, found_series longblob;
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock, found_original, found_series;
            if found_id is null then
                leave each_message;
            end if;
            set found_uuid = lower(insert(insert(insert(insert(hex(found_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
            
            if needs_lock then
                
                select m.state, m.attempts > 0 or m.reason is not null into found_state, was_attempted
                from `outbox` as m force index (primary)
                where m.id = found_id
                for update;
            end if;
            if found_state in ('pending', 'held', 'dead') or (needs_lock and found_state is null) then
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, concat(found_uuid, ' deleted'));
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null), missing = missing + (found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
                
                set found_series = coalesce(found_series, found_original, found_uuid);
                if length(found_series) = 36 and length(series_key) <= 255 then
                    
                    insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_series, ' ', series_key, ' series'));
                end if;
            end if;
            if length(found_original) = 36 and row_topic is not null then
                
                insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_original, ' copied'));
            end if;
            
            if found_state = 'processing' then
                
                update `outbox` set dedup_key = null where id = found_id;
            end if;
        end loop;
        close candidates;
    end;
    set @outbox_cancelled = cancelled, @outbox_attempted = attempted, @outbox_in_flight = in_flight;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_add`(
    new_tenant longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_secret longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 30'
begin
    declare endpoint_id varchar(64) default concat('ep_', lower(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    )));
    declare free_slot integer default 0;
    declare is_taken boolean default true;
    
    declare continue handler for 1062 set is_taken = true;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
    if (length(new_tenant) between 1 and 255 and hex(new_tenant) not regexp '^(..)*([01].|7F)') is not true then
        signal sqlstate '22023' set message_text = 'invalid endpoint tenant: use 1 to 255 bytes without control characters';
    end if;
    set new_url = coalesce(new_url, '');
    begin
        
        
        declare authority, item, item_name longtext character set utf8mb4 collate utf8mb4_bin;
        declare is_valid boolean default true;
        declare is_reserved boolean default false;
        declare i, header_bytes integer default 0;
        set authority = substring_index(replace(substring(new_url, instr(new_url, '://') + 3), '?', '/'), '/', 1);
        if new_url is not null and (
            length(new_url) <= 2048
            and (cast(new_url as binary) like 'http://%' or cast(new_url as binary) like 'https://%')
            and new_url collate utf8mb4_bin not regexp '[^!-~]|#'
            and authority not regexp '[<>]'
            and replace(replace(authority, '[', '<'), ']', '>') regexp '^([A-Za-z0-9._-]+|<[0-9A-Fa-f:.]+>)(:[1-9][0-9]{0,4})?$'
            and (authority not regexp ':[0-9]{5}$' or right(authority, 5) <= '65535')
        ) is not true then
            signal sqlstate '22023' set message_text =
                'invalid endpoint URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment';
        end if;
        if new_topics is not null then
            set is_valid = if(json_valid(new_topics), json_type(new_topics) = 'ARRAY' and json_length(new_topics) between 1 and 100, false);
            while is_valid and i < json_length(new_topics) do
                set item = json_extract(new_topics, concat('$[', i, ']')), i = i + 1;
                set is_valid = left(item, 1) = '"'
                    and length(json_unquote(item)) between 1 and 255
                    and hex(json_unquote(item)) not regexp '^(..)*([01].|7F|2A..)';
            end while;
            if is_valid is not true then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"';
            end if;
        end if;
        if new_headers is not null then
            set i = 0, is_valid = if(json_valid(new_headers), json_type(new_headers) = 'OBJECT' and json_length(new_headers) <= 20, false);
            while is_valid and i < json_length(json_keys(new_headers)) do
                set item_name = json_unquote(json_extract(json_keys(new_headers), concat('$[', i, ']'))), i = i + 1;
                set is_valid = length(item_name) between 1 and 100 and item_name not regexp '[^A-Za-z0-9_-]';
                if is_valid then
                    set item = json_extract(new_headers, concat('$."', item_name, '"'));
                    set header_bytes = header_bytes + length(item_name) + length(json_unquote(item));
                    set is_valid = left(item, 1) = '"'
                        and header_bytes <= 16384
                        and convert(json_unquote(item) using utf8mb4) collate utf8mb4_bin not regexp '[^ -~]';
                    set is_reserved = is_reserved or lower(item_name) regexp '^(webhook|proxy)-' or lower(item_name) in ('host', 'content-length', 'content-type', 'content-encoding', 'transfer-encoding', 'connection', 'keep-alive', 'te', 'trailer', 'upgrade', 'expect', 'http2-settings', 'idempotency-key');
                end if;
            end while;
            if is_valid is not true then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total';
            elseif is_reserved then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection';
            end if;
        end if;
    end;
    begin
        
        declare exit handler for 1305, 1370
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        if new_secret is null then
            set new_secret = concat('whsec_', to_base64(random_bytes(24)));
        elseif length(new_secret) not between 8 and 255
            or new_secret collate utf8mb4_bin regexp '[^ -~]|^ | $'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them';
        end if;
    end;
    while is_taken do
        set free_slot = free_slot + 1;
        if free_slot > 100 then
            signal sqlstate '54000' set message_text = 'the tenant already has 100 endpoints, which is the limit; delete one first';
        end if;
        
        select count(*) > 0 into is_taken from `outbox_endpoints` where tenant = cast(new_tenant as binary) and slot = free_slot;
        if not is_taken then
            insert into `outbox_endpoints` (id, tenant, slot, url, topics, headers, secret)
            values (endpoint_id, new_tenant, free_slot, new_url, coalesce(new_topics, '["*"]'), coalesce(new_headers, '{}'), new_secret);
        end if;
    end while;
    set @outbox_endpoint_id = endpoint_id, @outbox_endpoint_secret = new_secret;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_delete`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 25'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    delete from `outbox_endpoints` where id = old_id;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_disable`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_reason longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 23'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    update `outbox_endpoints`
    set state = 'disabled',
        disabled_at = utc_timestamp(6),
        disabled_reason = left(coalesce(new_reason, 'manual'), 255),
        revision = revision + 1,
        updated_at = utc_timestamp(6)
    where id = old_id
        and state = 'enabled';
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_enable`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 24'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    update `outbox_endpoints`
    set state = 'enabled', disabled_at = null, disabled_reason = null, failing_since = null, last_error = null,
        revision = revision + 1, updated_at = utc_timestamp(6)
    where id = old_id
        and (state = 'disabled' or failing_since is not null);
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_rotate`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    grace_ms bigint,
    new_secret longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 31'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    begin
        
        declare exit handler for 1305, 1370
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        if new_secret is null then
            set new_secret = concat('whsec_', to_base64(random_bytes(24)));
        elseif length(new_secret) not between 8 and 255
            or new_secret collate utf8mb4_bin regexp '[^ -~]|^ | $'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use 8 to 255 ASCII characters, without spaces around them';
        end if;
    end;
    if grace_ms not between 0 and 2592000000 then
        signal sqlstate '22023' set message_text = 'invalid endpoint grace period: use 0 to 30 days';
    end if;
    update `outbox_endpoints`
    set previous_secret = secret,
        previous_secret_expires_at = utc_timestamp(6) + interval coalesce(grace_ms, 86400000) * 1000 microsecond,
        secret = new_secret,
        updated_at = utc_timestamp(6)
    where id = old_id
        and secret <> new_secret;
    set @outbox_endpoint_secret = new_secret;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_test`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 26'
begin
    declare message_id varchar(32) default lower(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ));
    declare callers_insert_id bigint unsigned default last_insert_id();
    declare endpoint_id varchar(64) character set utf8mb4;
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    select max(id) into endpoint_id from `outbox_endpoints` where id = old_id and state = 'enabled' for update;
    if endpoint_id is null then
        signal sqlstate '55000' set message_text = 'the endpoint is disabled; enable it before you send a test event';
    end if;
    insert into `outbox` (id, topic, payload, headers)
    values (
        unhex(message_id),
        'outboxd.endpoint.test',
        concat('{"type":"outboxd.endpoint.test","data":{"endpoint_id":', json_quote(endpoint_id), '}}'),
        json_object('outboxd-tenant', old_tenant, 'outboxd-endpoint', endpoint_id)
    );
    
    do last_insert_id(callers_insert_id);
    set @outbox_id = insert(insert(insert(insert(message_id, 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-');
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_endpoint_update`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_url longtext character set utf8mb4,
    new_topics longtext character set utf8mb4,
    new_headers longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 21'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 7) >= 7 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'endpoints are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    begin
        
        
        declare authority, item, item_name longtext character set utf8mb4 collate utf8mb4_bin;
        declare is_valid boolean default true;
        declare is_reserved boolean default false;
        declare i, header_bytes integer default 0;
        set authority = substring_index(replace(substring(new_url, instr(new_url, '://') + 3), '?', '/'), '/', 1);
        if new_url is not null and (
            length(new_url) <= 2048
            and (cast(new_url as binary) like 'http://%' or cast(new_url as binary) like 'https://%')
            and new_url collate utf8mb4_bin not regexp '[^!-~]|#'
            and authority not regexp '[<>]'
            and replace(replace(authority, '[', '<'), ']', '>') regexp '^([A-Za-z0-9._-]+|<[0-9A-Fa-f:.]+>)(:[1-9][0-9]{0,4})?$'
            and (authority not regexp ':[0-9]{5}$' or right(authority, 5) <= '65535')
        ) is not true then
            signal sqlstate '22023' set message_text =
                'invalid endpoint URL: use http(s)://host[:port]/path in at most 2048 ASCII characters, without spaces, user or fragment';
        end if;
        if new_topics is not null then
            set is_valid = if(json_valid(new_topics), json_type(new_topics) = 'ARRAY' and json_length(new_topics) between 1 and 100, false);
            while is_valid and i < json_length(new_topics) do
                set item = json_extract(new_topics, concat('$[', i, ']')), i = i + 1;
                set is_valid = left(item, 1) = '"'
                    and length(json_unquote(item)) between 1 and 255
                    and hex(json_unquote(item)) not regexp '^(..)*([01].|7F|2A..)';
            end while;
            if is_valid is not true then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint topics: list 1 to 100 patterns of 1 to 255 bytes, with "*" only at the end, as in "orders.*"';
            end if;
        end if;
        if new_headers is not null then
            set i = 0, is_valid = if(json_valid(new_headers), json_type(new_headers) = 'OBJECT' and json_length(new_headers) <= 20, false);
            while is_valid and i < json_length(json_keys(new_headers)) do
                set item_name = json_unquote(json_extract(json_keys(new_headers), concat('$[', i, ']'))), i = i + 1;
                set is_valid = length(item_name) between 1 and 100 and item_name not regexp '[^A-Za-z0-9_-]';
                if is_valid then
                    set item = json_extract(new_headers, concat('$."', item_name, '"'));
                    set header_bytes = header_bytes + length(item_name) + length(json_unquote(item));
                    set is_valid = left(item, 1) = '"'
                        and header_bytes <= 16384
                        and convert(json_unquote(item) using utf8mb4) collate utf8mb4_bin not regexp '[^ -~]';
                    set is_reserved = is_reserved or lower(item_name) regexp '^(webhook|proxy)-' or lower(item_name) in ('host', 'content-length', 'content-type', 'content-encoding', 'transfer-encoding', 'connection', 'keep-alive', 'te', 'trailer', 'upgrade', 'expect', 'http2-settings', 'idempotency-key');
                end if;
            end while;
            if is_valid is not true then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint headers: use an object of at most 20 names such as x-api-key, with ASCII strings of at most 16 KiB in total';
            elseif is_reserved then
                signal sqlstate '22023' set message_text =
                    'invalid endpoint headers: remove those that outboxd sets, such as webhook-*, proxy-*, content-type, host and connection';
            end if;
        end if;
    end;
    update `outbox_endpoints`
    set failing_since = if(url <> new_url and state = 'enabled', null, failing_since),
        last_error = if(url <> new_url and state = 'enabled', null, last_error),
        revision = revision + if(url <> new_url, 1, 0),
        url = coalesce(new_url, url),
        topics = coalesce(new_topics, topics),
        headers = coalesce(new_headers, headers),
        updated_at = utc_timestamp(6)
    where id = old_id;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_publish`(
    new_topic longtext character set utf8mb4,
    new_payload longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 18'
begin
    call `outbox_publish_with`(new_topic, new_payload, null, null, null, null, null);
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_publish_binary`(
    new_topic longtext character set utf8mb4,
    new_payload longblob,
    new_content_type longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_dedup_key longtext character set utf8mb4,
    delay_ms bigint,
    expires_ms bigint
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 19'
begin
    declare is_enabled boolean;
    declare stored_payload longtext character set utf8mb4;
    declare callers_max bigint default @outboxd_payload_max;
    declare exit handler for sqlexception
        begin
            set @outboxd_payload_max = callers_max;
            resignal;
        end;
    
    select coalesce(max(works_with), 6) >= 6 into is_enabled from `outbox_versions` where version > 0;
    if not is_enabled then
        signal sqlstate '55000' set message_text =
            'publishing binary payloads is not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
    elseif (
        new_content_type collate utf8mb4_bin regexp '^[A-Za-z0-9!#$&^_.+-]+/[A-Za-z0-9!#$&^_.+-]+(;|$)'
        and new_content_type collate utf8mb4_bin not regexp '[^ -z|~]'
        and length(new_content_type) <= 255
    ) is not true then
        signal sqlstate '22023' set message_text = 'the content type is invalid; use a media type such as application/x-protobuf';
    elseif new_payload is null then
        signal sqlstate '22004' set message_text = 'the payload is null; pass an empty string for an empty payload';
    elseif length(new_payload) > coalesce(callers_max, 1048576) then
        signal sqlstate '54000' set message_text =
            'the payload has more bytes than are allowed; store the data elsewhere and publish a reference to it';
    end if;
    set stored_payload = concat('"base64:', replace(to_base64(new_payload), char(10), ''), '"');
    
    set @outboxd_payload_max = length(stored_payload);
    call `outbox_publish_with`(
        new_topic, stored_payload, new_key, json_set(coalesce(new_headers, '{}'), '$."outboxd-content-type"', new_content_type),
        new_dedup_key, delay_ms, expires_ms
    );
    set @outboxd_payload_max = callers_max;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_publish_with`(
    new_topic longtext character set utf8mb4,
    new_payload longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    new_dedup_key longtext character set utf8mb4,
    delay_ms bigint,
    expires_ms bigint
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 29'
begin
    declare message_id binary(16) default unhex(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 + floor(rand())), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ));
    declare known_id binary(16);
    declare known_seq bigint;
    declare is_duplicate boolean default false;
    declare callers_insert_id bigint unsigned default last_insert_id();
    
    declare continue handler for not found begin end;
    
    declare continue handler for 1062
        select first.id into message_id
        from `outbox` as first force index (dedup)
        where first.dedup_key = cast(new_dedup_key as binary) and first.topic = cast(new_topic as binary)
        lock in share mode;
    
    declare exit handler for 1305
        signal sqlstate '25000' set message_text =
            'publishing needs a transaction: begin, write your rows, publish, commit';
    savepoint outboxd_publish;
    release savepoint outboxd_publish;
    if length(new_payload) > coalesce(@outboxd_payload_max, 1048576) then
        signal sqlstate '54000' set message_text =
            'the payload has more bytes than are allowed; store the data elsewhere and publish a reference to it';
    end if;
    
    if new_dedup_key is not null then
        select holder.id, if(
            exists (select 1 from `outbox` as later force index (published) where later.seq > holder.seq)
                or (holder.state = 'pending' and holder.available_at < utc_timestamp(6) - interval 10 second),
            holder.seq, null
        ) into known_id, known_seq
        from `outbox` as holder force index (dedup)
        where holder.dedup_key = cast(new_dedup_key as binary) and holder.topic = cast(new_topic as binary)
        limit 1;
    end if;
    
    
    begin
        
        declare exit handler for 1142 set is_duplicate = true;
        if known_seq is not null then
            select true into is_duplicate from `outbox` force index (published) where seq = known_seq limit 1
            lock in share mode;
        elseif known_id is not null then
            
            select true into is_duplicate from `outbox` force index (primary) where id = known_id
            lock in share mode;
        end if;
    end;
    if is_duplicate then
        set message_id = known_id;
    else
        insert into `outbox` (id, topic, payload, `key`, headers, dedup_key, available_at, expires_at)
        values (
            message_id, new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            utc_timestamp(6) + interval coalesce(delay_ms, 0) * 1000 microsecond,
            utc_timestamp(6) + interval expires_ms * 1000 microsecond
        );
        
        do last_insert_id(callers_insert_id);
    end if;
    set @outbox_id = lower(insert(insert(insert(insert(hex(message_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_replace`(
    new_topic longtext character set utf8mb4,
    new_replace_key longtext character set utf8mb4,
    new_payload longtext character set utf8mb4,
    new_key longtext character set utf8mb4,
    new_headers longtext character set utf8mb4,
    delay_ms bigint,
    max_wait_ms bigint,
    expires_ms bigint
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 16'
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare row_topic, row_key, series_key varbinary(1001);
    declare last_id, old_spared_id, seen_last_id, seen_spared_id, new_spared_id binary(16);
    declare last_state, spared_state varchar(7);
    declare moment, old_first_at, old_due_at, new_first_at, new_due_at datetime(6);
    declare was_forced, new_is_forced boolean;
    declare candidates cursor for
        select old_spared_id, row_topic, true, null, null
        from dual
        where spared_state = 'failed'
        union all
        select last_id, row_topic, last_state in ('new', 'failed') is true, null, null
        from dual
        where last_id is not null and not last_id <=> new_spared_id;
    declare continue handler for not found begin end;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select coalesce(max(works_with), 6) >= 6 into is_enabled from `outbox_versions` where version > 0;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'cancel and replace are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
    if not coalesce(length(new_topic) between 1 and 1000 and length(new_replace_key) between 1 and 1000, false) then
        signal sqlstate '22023' set message_text = 'replace needs a topic and a replace key of 1 to 1000 bytes each';
    elseif max_wait_ms < 0 then
        signal sqlstate '22023' set message_text = 'max_wait is negative';
    end if;
    set row_topic = new_topic, row_key = new_replace_key;
    
    insert into `outbox_replacements` (topic, replace_key) values (row_topic, row_key) on duplicate key update is_forced = is_forced;
    
    select r.message_id, r.spared_id into seen_last_id, seen_spared_id
    from `outbox_replacements` as r
    where r.topic = row_topic and r.replace_key = row_key;
    
    select r.message_id, r.spared_id, r.first_at, r.due_at, r.is_forced into last_id, old_spared_id, old_first_at, old_due_at, was_forced
    from `outbox_replacements` as r
    where r.topic = row_topic and r.replace_key = row_key
    for update;
    
    set last_state = if(last_id is null or last_id <=> seen_last_id, null, 'new'),
        spared_state = if(old_spared_id is null or old_spared_id <=> seen_last_id or old_spared_id <=> seen_spared_id, null, 'new');
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into last_state from `outbox` as m where m.id = last_id;
    select case when m.state in ('processing', 'delivered') then 'started' when m.attempts > 0 or m.state = 'dead' then 'failed' else 'new' end
    into spared_state from `outbox` as m where m.id = old_spared_id;
    set moment = utc_timestamp(6);
    set new_spared_id = case
        when spared_state = 'new' then old_spared_id
        when was_forced and old_due_at <= moment and not last_state <=> 'failed' then last_id
        when not spared_state <=> 'failed' then old_spared_id
    end;
    set new_first_at = if(last_state <=> 'new' and not new_spared_id <=> last_id, old_first_at, moment);
    set new_due_at = moment + interval coalesce(delay_ms, 0) * 1000 microsecond;
    set new_is_forced = coalesce(new_first_at + interval max_wait_ms * 1000 microsecond <= new_due_at, false);
    set new_due_at = case
        when new_is_forced then new_first_at + interval max_wait_ms * 1000 microsecond
        when delay_ms > 0 then new_due_at
        else least(new_first_at, moment)
    end;
    
    call `outbox_publish_with`(
        new_topic, new_payload, coalesce(new_key, new_replace_key), new_headers, null,
        timestampdiff(microsecond, moment, new_due_at) div 1000, expires_ms
    );
    
    update `outbox_replacements`
    set message_id = unhex(replace(@outbox_id, '-', '')), spared_id = new_spared_id, first_at = new_first_at, due_at = new_due_at,
        is_forced = new_is_forced
    where topic = row_topic and replace_key = row_key;
    if new_spared_id = last_id then
        insert ignore into `outbox_control` (topic, `key`) values (
            row_topic, concat(lower(insert(insert(insert(insert(hex(last_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')), ' spared')
        );
    end if;
    begin
        
        
        
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare found_original, found_series longblob;
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock, found_original, found_series;
            if found_id is null then
                leave each_message;
            end if;
            set found_uuid = lower(insert(insert(insert(insert(hex(found_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
            
            if needs_lock then
                
                select m.state, m.attempts > 0 or m.reason is not null into found_state, was_attempted
                from `outbox` as m force index (primary)
                where m.id = found_id
                for update;
            end if;
            if found_state in ('pending', 'held', 'dead') or (needs_lock and found_state is null) then
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, concat(found_uuid, ' deleted'));
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null), missing = missing + (found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
                
                set found_series = coalesce(found_series, found_original, found_uuid);
                if length(found_series) = 36 and length(series_key) <= 255 then
                    
                    insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_series, ' ', series_key, ' series'));
                end if;
            end if;
            if length(found_original) = 36 and row_topic is not null then
                
                insert ignore into `outbox_control` (topic, `key`) values (row_topic, concat(found_original, ' copied'));
            end if;
            
            if found_state = 'processing' then
                
                update `outbox` set dedup_key = null where id = found_id;
            end if;
        end loop;
        close candidates;
    end;
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50001 DROP VIEW IF EXISTS `outbox_endpoint_deliveries`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 SQL SECURITY INVOKER */
/*!50001 VIEW `outbox_endpoint_deliveries` AS select `m`.`key` AS `endpoint_id`,convert(json_unquote(json_extract(`m`.`headers`,'$."outboxd-tenant"')) using utf8mb4) collate utf8mb4_bin AS `tenant`,convert(lcase(insert(insert(insert(insert(hex(`m`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-')) using utf8mb4) collate utf8mb4_general_ci AS `id`,convert(coalesce(json_unquote(json_extract(`m`.`headers`,'$."outboxd-original"')),lcase(insert(insert(insert(insert(hex(`m`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-'))) using utf8mb4) collate utf8mb4_general_ci AS `message_id`,convert(json_unquote(json_extract(`m`.`headers`,'$."outboxd-topic"')) using utf8mb4) collate utf8mb4_bin AS `topic`,if(`m`.`state` = 'held','pending',`m`.`state`) AS `status`,`m`.`attempts` AS `attempts`,`m`.`created_at` AS `created_at`,TIMESTAMP'1970-01-01 00:00:00.000000' + interval cast(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].at_ms')) as signed) * 1000 microsecond AS `last_attempt_at`,if(`m`.`state` = 'pending' or `m`.`state` = 'held' and `m`.`available_at` > utc_timestamp(6),`m`.`available_at`,NULL) AS `next_attempt_at`,if(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].unanswered')) is null,cast(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].http_status')) as signed),NULL) AS `http_status`,if(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].unanswered')) is null or json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].http_status')) is null,json_unquote(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].response'))),NULL) AS `response`,`m`.`reason` AS `reason`,`m`.`last_error` AS `error` from `outbox` `m` FORCE INDEX (`waiting`) where `m`.`topic` like '%/@endpoints' */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!50001 DROP VIEW IF EXISTS `outbox_readable`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 SQL SECURITY INVOKER */
/*!50001 VIEW `outbox_readable` AS select convert(lcase(insert(insert(insert(insert(hex(`outbox`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-')) using utf8mb4) collate utf8mb4_general_ci AS `id`,convert(`outbox`.`topic` using utf8mb4) AS `topic`,convert(`outbox`.`key` using utf8mb4) AS `key`,convert(`outbox`.`dedup_key` using utf8mb4) AS `dedup_key`,`outbox`.`payload` AS `payload`,`outbox`.`headers` AS `headers`,`outbox`.`state` AS `state`,`outbox`.`attempts` AS `attempts`,`outbox`.`lapses` AS `lapses`,`outbox`.`reason` AS `reason`,`outbox`.`last_error` AS `last_error`,`outbox`.`created_at` AS `created_at`,`outbox`.`available_at` AS `available_at`,`outbox`.`expires_at` AS `expires_at`,`outbox`.`delivered_at` AS `delivered_at`,`outbox`.`dead_at` AS `dead_at`,`outbox`.`history` AS `history` from `outbox` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
