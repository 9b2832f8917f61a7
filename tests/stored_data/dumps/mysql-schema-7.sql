-- Written by eb63d810. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2f545-2e2b-73d1-ae3d-f711d3728015
-- sent /acme webhook-retrying 01a2f545-3244-7ede-807d-9bc3f357c9b3
-- sent /crm copy-dead 01a2f545-2cd9-7d4e-b380-7718066462d3
-- sent /crm copy-in-flight 01a2f545-391b-7a99-abe8-93f28cb160d9
-- sent /crm copy-ordered-1 01a2f545-2dfe-7f95-b827-b6bca4adc6bc
-- sent /crm copy-ordered-2 01a2f545-2ee2-71ac-91e7-0e8a7c7022f3
-- sent /crm copy-retrying 01a2f545-2ca6-7102-8f87-4dd58c00b718
-- sent /initech webhook-in-flight 01a2f545-39bd-780d-87db-ee2e0036016b
-- sent /lake copy-dead 01a2f545-2cda-738f-b936-0ce3210a3811
-- sent /lake copy-in-flight 01a2f545-391c-767d-b6eb-7af62134e4f3
-- sent /lake copy-ordered-1 01a2f545-2dff-7682-afd9-86dfaa5ffecf
-- sent /lake copy-retrying 01a2f545-2cb8-7555-8d64-0f86d4a9fe3f
-- sent /ledger blocked-1 01a2f545-2a93-7b33-bf14-a40b143a0413
-- sent /ledger in-flight-1 01a2f545-381f-712c-bf30-a68135d1acca
-- sent /ledger retrying-1 01a2f545-2b3b-7917-99a5-a000e0a3ad75
-- sent /orders cancelled-in-flight 01a2f545-395a-7d90-8995-16451c0c85e4
-- sent /orders dead 01a2f545-2969-7260-8295-8a68d3dee78f
-- sent /orders delivered 01a2f545-292d-78f1-81f3-f4d59a8cd2bd
-- sent /orders discarded 01a2f545-296c-7051-b0b6-132d139f6234
-- sent /orders expired 01a2f545-29de-7a22-a55c-6550fc10087e
-- sent /orders in-flight 01a2f545-37b3-7627-8456-be53d3a8a8a6
-- sent /orders retrying 01a2f545-2968-79ef-8cfc-3dea487d7b04
-- sent /quotas throttled-1 01a2f545-2ba8-73db-bded-f2859fcf26af
-- sent /steps/1 checkpoint 01a2f545-2dae-783a-87bd-6c8b05b96a0a
-- sent /steps/2 checkpoint 01a2f545-2dae-783a-87bd-6c8b05b96a0a-s1
-- sent /ticks unnamed 01a2f545-28a8-79d1-8216-106dd1fe9bb6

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
) ENGINE=InnoDB AUTO_INCREMENT=60 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54528A879D18216106DD1FE9BB6,'ticks','ticks','{\"schedule\":\"ticks\",\"scheduled_at\":\"2027-01-08T12:28:00+00:00\"}','{\"outboxd-schedule\":\"ticks\",\"outboxd-scheduled-at\":\"2027-01-08T12:28:00+00:00\"}',NULL,'delivered',1,'2027-01-08 12:28:10.060837',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.040628','2027-01-08 12:28:00.104687',NULL,'[{\"attempt\": 1, \"took_ms\": 7, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for unnamed\", \"digest\": \"030dc99948b96feb1b8932f8776b286c8ba5a3845c232f40bcb56e0a730a3d81\", \"at_ms\": 1799411280104}]',NULL,1,'delivered','2027-01-08 12:28:00.104687');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545292D78F181F3F4D59A8CD2BD,'orders',NULL,'{\"name\": \"delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}','order-1','delivered',1,'2027-01-08 12:28:10.267790',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.173950','2027-01-08 12:28:00.351382',NULL,'[{\"attempt\": 1, \"took_ms\": 72, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for delivered\", \"digest\": \"e173bc0f852a8b628eb5505b1bac0b53d5eae59afdbaa09a4c1502e585618775\", \"at_ms\": 1799411280351}]',NULL,2,'delivered','2027-01-08 12:28:00.351382');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545296879EF8CFC3DEA487D7B04,'orders',NULL,'{\"name\": \"retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',1,'2027-01-08 12:29:00.400670',NULL,0,'answered 500: status 500 for retrying','retry',NULL,'2027-01-08 12:28:00.232743',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 81, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for retrying\", \"http_status\": 500, \"response\": \"status 500 for retrying\", \"digest\": \"e173bc0f852a8b628eb5505b1bac0b53d5eae59afdbaa09a4c1502e585618775\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411280400}]',NULL,3,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452969726082958A68D3DEE78F,'orders',NULL,'{\"name\": \"dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:28:10.267790',NULL,0,'answered 410: status 410 for dead','cancelled',NULL,'2027-01-08 12:28:00.233206',NULL,'2027-01-08 12:28:00.372086','[{\"attempt\": 1, \"took_ms\": 50, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for dead\", \"http_status\": 410, \"response\": \"status 410 for dead\", \"digest\": \"e173bc0f852a8b628eb5505b1bac0b53d5eae59afdbaa09a4c1502e585618775\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411280372}]',NULL,4,'dead','2027-01-08 12:28:00.372086');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545296C7051B0B6132D139F6234,'orders',NULL,'{\"name\": \"discarded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:28:10.267790',NULL,0,'discarded by a person','discarded',NULL,'2027-01-08 12:28:00.236112',NULL,'2027-01-08 12:28:03.562723','[{\"attempt\": 1, \"took_ms\": 83, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for discarded\", \"http_status\": 410, \"response\": \"status 410 for discarded\", \"digest\": \"e173bc0f852a8b628eb5505b1bac0b53d5eae59afdbaa09a4c1502e585618775\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411280387}]',NULL,5,'dead','2027-01-08 12:28:03.562723');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54529DE7A22A55C6550FC10087E,'orders',NULL,'{\"name\": \"expired\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:10.448759',NULL,0,NULL,NULL,'2027-01-08 12:28:00.450765','2027-01-08 12:28:00.350765','2027-01-08 12:28:00.517645',NULL,'[{\"attempt\": 1, \"took_ms\": 29, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for expired\", \"digest\": \"e173bc0f852a8b628eb5505b1bac0b53d5eae59afdbaa09a4c1502e585618775\", \"at_ms\": 1799411280517}]',NULL,6,'delivered','2027-01-08 12:28:00.517645');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452A937B33BF14A40B143A0413,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-08 12:28:10.746194',NULL,0,'answered 410: status 410 for blocked-1','cancelled',NULL,'2027-01-08 12:28:00.531834',NULL,'2027-01-08 12:28:00.805638','[{\"attempt\": 1, \"took_ms\": 13, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for blocked-1\", \"http_status\": 410, \"response\": \"status 410 for blocked-1\", \"digest\": \"66b58649c520c99ee04de4ebf1da68a55eb4a806bf3a65f38c346bf4939424de\", \"request\": \"POST http://receiver.invalid/ledger\", \"at_ms\": 1799411280805}]',NULL,7,'dead','2027-01-08 12:28:00.805638');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452A977081BB6E6E9CFB0FF0B1,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:28:00.535167',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.535167',NULL,NULL,'[]',NULL,8,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452A9F7A3F830318BE8F7BD48B,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:28:00.543797',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.543797',NULL,NULL,'[]',NULL,9,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B3B791799A5A000E0A3AD75,'ledger','retrying','{\"name\": \"retrying-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:29:00.912825',NULL,0,'answered 500: status 500 for retrying-1','retry',NULL,'2027-01-08 12:28:00.699721',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 20, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for retrying-1\", \"http_status\": 500, \"response\": \"status 500 for retrying-1\", \"digest\": \"66b58649c520c99ee04de4ebf1da68a55eb4a806bf3a65f38c346bf4939424de\", \"request\": \"POST http://receiver.invalid/ledger\", \"at_ms\": 1799411280912}]',NULL,10,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B4770808ECDDFD2FEB8F019,'ledger','retrying','{\"name\": \"retrying-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:28:00.711215',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.711215',NULL,NULL,'[]',NULL,11,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452BA873DBBDEDF2859FCF26AF,'quotas','throttled','{\"name\": \"throttled-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:29:01.035843',NULL,0,'answered 429: status 429 for throttled-1','retry',NULL,'2027-01-08 12:28:00.808368',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 36, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 429: status 429 for throttled-1\", \"http_status\": 429, \"response\": \"status 429 for throttled-1\", \"digest\": \"f8997a06435bcd28385d06625d5ee2314f09d38f346199aeea9bdb0dad63cb89\", \"request\": \"POST http://receiver.invalid/quotas\", \"at_ms\": 1799411281035}]',NULL,12,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452C397D3EB2DEDA89E8EDA1AF,'events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:11.019362',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.953933','2027-01-08 12:28:01.088915',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411281088}]',NULL,13,'delivered','2027-01-08 12:28:01.088915');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452C3C784A9C2C1DA447C4972F,'events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:11.019362',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.956593','2027-01-08 12:28:01.128590',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411281128}]',NULL,14,'delivered','2027-01-08 12:28:01.128590');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CA671028F874DD58C00B718,'crm/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2c39-7d3e-b2de-da89e8eda1af\"}',NULL,'pending',1,'2027-01-08 12:29:01.351468',NULL,0,'answered 500: status 500 for copy-retrying','retry',NULL,'2027-01-08 12:28:00.953933',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 89, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for copy-retrying\", \"http_status\": 500, \"response\": \"status 500 for copy-retrying\", \"digest\": \"c530af54a954f9b2eabae575865f2c6e074c9af3381b76e885252f68cbef22b2\", \"request\": \"POST http://receiver.invalid/crm\", \"at_ms\": 1799411281351}]',NULL,15,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CB875558D640F86D4A9FE3F,'lake/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2c39-7d3e-b2de-da89e8eda1af\"}',NULL,'delivered',1,'2027-01-08 12:28:11.218731',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.953933','2027-01-08 12:28:01.329480',NULL,'[{\"attempt\": 1, \"took_ms\": 65, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-retrying\", \"digest\": \"160158f1e326f7dbc3979970a933d5527b848e8b79f5eecf8e9e0edd984ddba9\", \"at_ms\": 1799411281329}]',NULL,16,'delivered','2027-01-08 12:28:01.329480');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CD97D4EB3807718066462D3,'crm/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2c3c-784a-9c2c-1da447c4972f\"}',NULL,'dead',1,'2027-01-08 12:28:11.218731',NULL,0,'answered 410: status 410 for copy-dead','cancelled',NULL,'2027-01-08 12:28:00.956593',NULL,'2027-01-08 12:28:01.329480','[{\"attempt\": 1, \"took_ms\": 52, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for copy-dead\", \"http_status\": 410, \"response\": \"status 410 for copy-dead\", \"digest\": \"c530af54a954f9b2eabae575865f2c6e074c9af3381b76e885252f68cbef22b2\", \"request\": \"POST http://receiver.invalid/crm\", \"at_ms\": 1799411281329}]',NULL,17,'dead','2027-01-08 12:28:01.329480');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CDA738FB9360CE3210A3811,'lake/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2c3c-784a-9c2c-1da447c4972f\"}',NULL,'delivered',1,'2027-01-08 12:28:11.218731',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.956593','2027-01-08 12:28:01.342022',NULL,'[{\"attempt\": 1, \"took_ms\": 69, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-dead\", \"digest\": \"160158f1e326f7dbc3979970a933d5527b848e8b79f5eecf8e9e0edd984ddba9\", \"at_ms\": 1799411281342}]',NULL,18,'delivered','2027-01-08 12:28:01.342022');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CE67242B553CFBFBA277AE6,'events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:11.376370',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.126304','2027-01-08 12:28:01.452672',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411281452}]',NULL,19,'delivered','2027-01-08 12:28:01.452672');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452CFD7319B69739CC110D74DF,'events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:11.525219',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.149305','2027-01-08 12:28:01.669898',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411281669}]',NULL,20,'delivered','2027-01-08 12:28:01.669898');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452DAE783A87BD6C8B05B96A0A,'verbs',NULL,'{\"name\": \"checkpoint\", \"do\": \"steps\", \"url\": \"http://receiver.invalid/steps\", \"topic\": \"receipts\"}','{}',NULL,'pending',1,'2027-01-08 12:29:01.770078',NULL,0,'step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })','retry',NULL,'2027-01-08 12:28:01.326617',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 306, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"step 2: Ok(Response { status: 500, headers: [(\\\"content-length\\\", \\\"25\\\"), (\\\"connection\\\", \\\"close\\\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })\", \"http_status\": 500, \"response\": \"status 500 for checkpoint\", \"digest\": \"7ee0b85af90ac9db84de432e1b4f0ad3d0513d71dee34a548e488b78774d8741\", \"request\": \"POST http://receiver.invalid/steps/2\", \"at_ms\": 1799411281770}]',0x0000000163686172676564,21,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452DFE7F95B827B6BCA4ADC6BC,'crm/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2ce6-7242-b553-cfbfba277ae6\"}',NULL,'delivered',1,'2027-01-08 12:28:11.525219',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.126304','2027-01-08 12:28:01.701928',NULL,'[{\"attempt\": 1, \"took_ms\": 26, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-1\", \"digest\": \"c530af54a954f9b2eabae575865f2c6e074c9af3381b76e885252f68cbef22b2\", \"at_ms\": 1799411281701}]',NULL,22,'delivered','2027-01-08 12:28:01.701928');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452DFF7682AFD986DFAA5FFECF,'lake/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2ce6-7242-b553-cfbfba277ae6\"}',NULL,'pending',1,'2027-01-08 12:29:01.701928',NULL,0,'answered 500: status 500 for copy-ordered-1','retry',NULL,'2027-01-08 12:28:01.126304',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 40, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for copy-ordered-1\", \"http_status\": 500, \"response\": \"status 500 for copy-ordered-1\", \"digest\": \"160158f1e326f7dbc3979970a933d5527b848e8b79f5eecf8e9e0edd984ddba9\", \"request\": \"POST http://receiver.invalid/lake\", \"at_ms\": 1799411281701}]',NULL,23,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452E2B73D1AE3DF711D3728015,'invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-08 12:28:11.525219',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.451341','2027-01-08 12:28:01.731224',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411281731}]',NULL,24,'delivered','2027-01-08 12:28:01.731224');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452EE271AC91E70E8A7C7022F3,'crm/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2cfd-7319-b697-39cc110d74df\"}',NULL,'delivered',1,'2027-01-08 12:28:11.717746',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.149305','2027-01-08 12:28:01.977894',NULL,'[{\"attempt\": 1, \"took_ms\": 22, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-2\", \"digest\": \"c530af54a954f9b2eabae575865f2c6e074c9af3381b76e885252f68cbef22b2\", \"at_ms\": 1799411281977}]',NULL,25,'delivered','2027-01-08 12:28:01.977894');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452EEC71689CCF133E499F9E98,'lake/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-2cfd-7319-b697-39cc110d74df\"}',NULL,'held',0,'2027-01-08 12:28:01.644090',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.149305',NULL,NULL,'[]',NULL,26,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452F427CA3A7810EF4D71C6FCE,'hooks/invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f545-2e2b-73d1-ae3d-f711d3728015\"}',NULL,'delivered',1,'2027-01-08 12:28:11.974815',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.451341','2027-01-08 12:28:02.019518',NULL,'[{\"attempt\": 1, \"took_ms\": 7, \"result\": \"delivered\", \"at_ms\": 1799411282019}]',NULL,27,'delivered','2027-01-08 12:28:02.019518');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54530627F088E1FF02F8CE9051F,'hooks/@endpoints','ep_01a2f544d8ce75dca927e3344b666eeb','{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f545-2e2b-73d1-ae3d-f711d3728015\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\"}',NULL,'delivered',1,'2027-01-08 12:28:12.075537',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:01.451341','2027-01-08 12:28:02.136293',NULL,'[{\"attempt\": 1, \"took_ms\": 41, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for webhook-delivered\", \"digest\": \"0717bfcbfdb7e8920bf718cef576d05dbff2ffb1d4f0a8212da3952b2afa05c4\", \"at_ms\": 1799411282136}]',NULL,28,'delivered','2027-01-08 12:28:02.136293');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54532447EDE807D9BC3F357C9B3,'invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-08 12:28:12.587568',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:02.501062','2027-01-08 12:28:02.617480',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411282617}]',NULL,29,'delivered','2027-01-08 12:28:02.617480');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54532AB72B5B291817DFD84B56E,'hooks/invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f545-3244-7ede-807d-9bc3f357c9b3\"}',NULL,'delivered',1,'2027-01-08 12:28:12.654844',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:02.501062','2027-01-08 12:28:02.695373',NULL,'[{\"attempt\": 1, \"took_ms\": 3, \"result\": \"delivered\", \"at_ms\": 1799411282695}]',NULL,30,'delivered','2027-01-08 12:28:02.695373');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54532EC7667AEBE40EA578140F6,'invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\"}',NULL,'delivered',1,'2027-01-08 12:28:12.705474',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:02.668535','2027-01-08 12:28:02.723191',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411282723}]',NULL,31,'delivered','2027-01-08 12:28:02.723191');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54533077070A6F0311B29173552,'hooks/@endpoints','ep_01a2f544d8ce75dca927e3344b666eeb','{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2f545-3244-7ede-807d-9bc3f357c9b3\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\"}',NULL,'pending',1,'2027-01-08 12:29:02.901202',NULL,0,'answered 500: status 500 for webhook-retrying','retry',NULL,'2027-01-08 12:28:02.501062',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 78, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for webhook-retrying\", \"http_status\": 500, \"response\": \"status 500 for webhook-retrying\", \"digest\": \"0717bfcbfdb7e8920bf718cef576d05dbff2ffb1d4f0a8212da3952b2afa05c4\", \"request\": \"POST http://receiver.invalid/acme\", \"at_ms\": 1799411282901}]',NULL,32,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54533227CF6AE99176FB73C7CDA,'hooks/invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2f545-32ec-7667-aebe-40ea578140f6\"}',NULL,'delivered',1,'2027-01-08 12:28:12.843117',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:02.668535','2027-01-08 12:28:02.872215',NULL,'[{\"attempt\": 1, \"took_ms\": 5, \"result\": \"delivered\", \"at_ms\": 1799411282872}]',NULL,33,'delivered','2027-01-08 12:28:02.872215');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54533B77B128214673ECE4FCACD,'hooks/@endpoints','ep_01a2f544d95f72c8b28cfc5e2d8acf4a','{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2f545-32ec-7667-aebe-40ea578140f6\", \"outboxd-tenant\": \"globex\", \"outboxd-topic\": \"invoices\"}',NULL,'dead',1,'2027-01-08 12:28:12.943341',NULL,0,'endpoint \"ep_01a2f544d95f72c8b28cfc5e2d8acf4a\" is disabled; enable it, and resend what it missed','endpoint-disabled',NULL,'2027-01-08 12:28:02.668535',NULL,'2027-01-08 12:28:02.991315','[{\"attempt\": 1, \"took_ms\": 7, \"result\": \"dead\", \"reason\": \"endpoint-disabled\", \"error\": \"endpoint \\\"ep_01a2f544d95f72c8b28cfc5e2d8acf4a\\\" is disabled; enable it, and resend what it missed\", \"at_ms\": 1799411282991}]',NULL,34,'dead','2027-01-08 12:28:02.991315');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54537B376278456BE53D3A8A8A6,'orders',NULL,'{\"name\": \"in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:28:13.982658',0x10B00F24D84F49FBAFAF5F793F431672,0,NULL,NULL,NULL,'2027-01-08 12:28:03.891519',NULL,NULL,'[]',NULL,35,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545381F712CBF30A68135D1ACCA,'ledger','in-flight','{\"name\": \"in-flight-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:28:14.144300',0x2A5589F3E43C42B5BBA69648351CDF54,0,NULL,NULL,NULL,'2027-01-08 12:28:03.999372',NULL,NULL,'[]',NULL,36,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54538277B7096A4A3105B471A81,'ledger','in-flight','{\"name\": \"in-flight-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:28:04.007842',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:04.007842',NULL,NULL,'[]',NULL,37,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54538937D67AA34882A8438D838,'events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:14.171975',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:04.115980','2027-01-08 12:28:04.252652',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411284252}]',NULL,38,'delivered','2027-01-08 12:28:04.252652');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545391B7A99ABE893F28CB160D9,'crm/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-3893-7d67-aa34-882a8438d838\"}',NULL,'processing',1,'2027-01-08 12:28:14.307164',0x6B523096F33142388CDC0DB113CF8920,0,NULL,NULL,NULL,'2027-01-08 12:28:04.115980',NULL,NULL,'[]',NULL,39,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545391C767DB6EB7AF62134E4F3,'lake/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-3893-7d67-aa34-882a8438d838\"}',NULL,'delivered',1,'2027-01-08 12:28:14.307164',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:04.115980','2027-01-08 12:28:04.386163',NULL,'[{\"attempt\": 1, \"took_ms\": 33, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-in-flight\", \"digest\": \"160158f1e326f7dbc3979970a933d5527b848e8b79f5eecf8e9e0edd984ddba9\", \"at_ms\": 1799411284386}]',NULL,40,'delivered','2027-01-08 12:28:04.386163');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545395A7D90899516451C0C85E4,'orders','cancelled','{\"name\": \"cancelled-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:28:14.364614',0x66F84AE811094B7BB0B3EA047D6B4922,0,NULL,NULL,NULL,'2027-01-08 12:28:04.314974',NULL,NULL,'[]',NULL,41,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54539BD780D87DBEE2E0036016B,'invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'delivered',1,'2027-01-08 12:28:14.622366',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:04.413624','2027-01-08 12:28:04.661797',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411284661}]',NULL,42,'delivered','2027-01-08 12:28:04.661797');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5453AAA78CFA02EC2838B1382EC,'hooks/invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2f545-39bd-780d-87db-ee2e0036016b\"}',NULL,'delivered',1,'2027-01-08 12:28:14.690273',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:04.413624','2027-01-08 12:28:04.722815',NULL,'[{\"attempt\": 1, \"took_ms\": 12, \"result\": \"delivered\", \"at_ms\": 1799411284722}]',NULL,43,'delivered','2027-01-08 12:28:04.722815');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5453AF275AEA8ACAE090F6ABBC1,'hooks/@endpoints','ep_01a2f544d9fc72278c8df71352abc1b9','{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2f545-39bd-780d-87db-ee2e0036016b\", \"outboxd-tenant\": \"initech\", \"outboxd-topic\": \"invoices\"}',NULL,'processing',1,'2027-01-08 12:28:14.818515',0x2406242F890940F6A95A1778BFA0A5A1,0,NULL,NULL,NULL,'2027-01-08 12:28:04.413624',NULL,NULL,'[]',NULL,44,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5453F6B767194375875458BCF4A,'orders','customer-7','{\"name\": \"waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',0,'2027-01-08 12:28:05.867582',NULL,0,NULL,NULL,'2126-12-15 12:28:05.867582','2027-01-08 12:28:05.867582',NULL,NULL,'[]',NULL,45,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545400978ECAB3090A5A59749CB,'orders',NULL,'{\"name\": \"delayed\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2126-12-15 12:28:06.025710',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.025710',NULL,NULL,'[]',NULL,46,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54540B673AA90426697A9A8A877,'reports',NULL,'{\"name\": \"paused\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.198332',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.198332',NULL,NULL,'[]',NULL,47,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545412477589B516C818623EA18,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.308567',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.308567',NULL,NULL,'[]',NULL,48,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54541997A148A3F6AE65F9982BB,'ledger','waiting','{\"name\": \"waiting-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.425785',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.425785',NULL,NULL,'[]',NULL,49,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54541A674EAA590031E1C15E914,'ledger','waiting','{\"name\": \"waiting-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.438548',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.438548',NULL,NULL,'[]',NULL,50,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54541AA7926B72B39C5BDD5A451,'ledger','waiting','{\"name\": \"waiting-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.442760',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.442760',NULL,NULL,'[]',NULL,51,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54542127BBF8A7A660DBF27E69F,'quotas','throttled','{\"name\": \"throttled-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.546867',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.546867',NULL,NULL,'[]',NULL,52,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5454288724D8899A81BE89C1C17,'events',NULL,'{\"name\": \"copy-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:06.664263',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.664263',NULL,NULL,'[]',NULL,53,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54542E77C749A423620B9020E4C,'invoices',NULL,'{\"name\": \"webhook-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'pending',0,'2027-01-08 12:28:06.762525',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:06.762525',NULL,NULL,'[]',NULL,54,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54544207618B746D5D67CEF8933,'orders',NULL,'\"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w==\"','{\"outboxd-content-type\": \"application/x-protobuf\"}',NULL,'pending',0,'2027-01-08 12:28:07.072489',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:07.072489',NULL,NULL,'[]',NULL,56,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54544CB7F319D52AE05A5A65BAD,'orders','cart-1','{\"name\": \"replacement\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:07.150048',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:07.244048',NULL,NULL,'[]',NULL,58,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545456075FD917DF803864C8EAF,'reports','report-1','{\"name\": \"replaced-after-the-upgrade\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:07.392515',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:07.392515',NULL,NULL,'[]',NULL,59,'live',NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_control` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL DEFAULT '',
  `paused_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f545-395a-7d90-8995-16451c0c85e4',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f545-4367-7f4d-841f-72f0f6dc4340 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2f545-446d-79d9-a840-0473fe6d9156 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('reports','','2027-01-08 12:28:03.738901');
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
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f544d8ce75dca927e3344b666eeb','acme',1,'http://receiver.invalid/acme','[\"invoices\"]','{\"x-plan\":\"gold\"}','whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy','whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx','2027-01-09 12:27:40.048615','enabled',NULL,NULL,'2027-01-08 12:28:02.866818','answered 500: status 500 for webhook-retrying',1,'2027-01-08 12:27:39.603357','2027-01-08 12:27:40.048615');
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f544d95f72c8b28cfc5e2d8acf4a','globex',1,'http://receiver.invalid/globex','[\"*\"]','{}','whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx',NULL,NULL,'disabled','2027-01-08 12:27:40.161945','unpaid',NULL,NULL,2,'2027-01-08 12:27:39.747925','2027-01-08 12:27:40.161945');
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`) VALUES ('ep_01a2f544d9fc72278c8df71352abc1b9','initech',1,'http://receiver.invalid/initech','[\"*\"]','{}','whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x',NULL,NULL,'enabled',NULL,NULL,NULL,NULL,1,'2027-01-08 12:27:39.907092','2027-01-08 12:27:39.907092');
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
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f544-d8d3-733f-9746-70b5a8fca1b1','2027-01-08 12:27:39.604290','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f544d8ce75dca927e3344b666eeb\" of tenant \"acme\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f544-d964-73b7-ab01-0718db7fbde4','2027-01-08 12:27:39.756469','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f544d95f72c8b28cfc5e2d8acf4a\" of tenant \"globex\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f544-da04-7743-9ea6-f0419feb456e','2027-01-08 12:27:39.914551','operator@laptop','command','add-endpoint','endpoint \"ep_01a2f544d9fc72278c8df71352abc1b9\" of tenant \"initech\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f544-da8f-729e-8034-6daa732e6e06','2027-01-08 12:27:40.047721','operator@laptop','command','rotate-endpoint','endpoint \"ep_01a2f544d8ce75dca927e3344b666eeb\" of tenant \"acme\": grace period of 86400 s',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f544-daff-73f0-94f2-b094a0284973','2027-01-08 12:27:40.160557','operator@laptop','command','disable-endpoint','endpoint \"ep_01a2f544d95f72c8b28cfc5e2d8acf4a\" of tenant \"globex\": \"unpaid\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-3637-727f-8ab0-e6adfb25b0cd','2027-01-08 12:28:03.526726','operator@laptop','command','discard','01a2f545-296c-7051-b0b6-132d139f6234',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-36f3-7196-ac58-742be811b4b6','2027-01-08 12:28:03.726699','operator@laptop','command','pause','topic \"reports\"',1);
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
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2f544d8ce75dca927e3344b666eeb',0x01A2F54533077070A6F0311B29173552,'[]','2027-01-08 12:28:02.893000',1,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2f544d9fc72278c8df71352abc1b9',0x01A2F5453AF275AEA8ACAE090F6ABBC1,'[\"01A2F5453AF275AEA8ACAE090F6ABBC1\"]','2027-01-08 12:28:04.771000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('lake/events','ordered',0x01A2F5452DFF7682AFD986DFAA5FFECF,'[]','2027-01-08 12:28:01.542000',1,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger',0x5A6FC3AB,0x01A2F5452A937B33BF14A40B143A0413,'[]','2027-01-08 12:28:00.677000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','in-flight',0x01A2F545381F712CBF30A68135D1ACCA,'[]','2027-01-08 12:28:04.080000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','retrying',0x01A2F5452B3B791799A5A000E0A3AD75,'[]','2027-01-08 12:28:00.774000',1,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('quotas','throttled',NULL,'[]','2027-01-08 12:29:01.031000',5,'retry-after',1);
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
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cart-1',0x01A2F54544CB7F319D52AE05A5A65BAD,NULL,'2027-01-08 12:28:07.148856','2027-01-08 12:28:07.148856',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('reports','report-1',0x01A2F545456075FD917DF803864C8EAF,NULL,'2027-01-08 12:28:07.384361','2027-01-08 12:28:07.384361',0);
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
INSERT INTO `outbox_schedules` (`name`, `timetable`, `since_ms`, `last_tick_ms`) VALUES ('ticks','* * * * * (UTC)',1799411277797,1799411280000);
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
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-13,0,'2027-01-08 12:27:39.448524');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-12,0,'2027-01-08 12:27:39.446693');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-11,0,'2027-01-08 12:27:39.432661');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-10,0,'2027-01-08 12:27:39.429140');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-9,0,'2027-01-08 12:27:39.418853');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-8,0,'2027-01-08 12:27:39.414939');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-7,0,'2027-01-08 12:27:39.411711');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-6,0,'2027-01-08 12:27:39.406620');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-5,0,'2027-01-08 12:27:39.400102');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-4,0,'2027-01-08 12:27:39.391065');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-3,0,'2027-01-08 12:27:39.377678');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-2,0,'2027-01-08 12:27:39.366808');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (5,5,'2027-01-08 12:27:39.033447');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (6,6,'2027-01-08 12:27:39.024960');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (7,7,'2027-01-08 12:27:39.024088');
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
    COMMENT 'outboxd revision 3'
begin
    declare cancelled, attempted, in_flight integer default 0;
    
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null
        from `outbox` as m force index (waiting)
        where m.`key` = cast(old_key as binary)
            and m.phase in ('live', 'held')
            and (
                m.topic = cast(old_topic as binary)
                or (
                    substring(m.topic, instr(m.topic, '/') + 1) = cast(old_topic as binary)
                    and json_contains_path(m.headers, 'one', '$."outboxd-original"')
                )
            )
        order by m.id;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 6;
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
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock;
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
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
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
CREATE PROCEDURE `outbox_cancel_id`(old_id longtext character set utf8mb4)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 4'
begin
    declare cancelled, attempted, in_flight integer default 0;
    declare original_id binary(16);
    declare original_topic varbinary(1001);
    declare original_phase varbinary(11) default 'delivered';
    declare candidates cursor for
        select m.id, m.topic, m.state <> 'processing' or m.dedup_key is not null
        from `outbox` as m force index (primary)
        where m.id = original_id
            and m.phase in ('live', 'held')
        union all
        
        select c.id, c.topic, c.state <> 'processing' or c.dedup_key is not null
        from (select distinct topic from `outbox` force index (due)) as t
        straight_join `outbox` as c force index (due) on c.topic = t.topic and c.phase = _binary 'live'
        where original_phase = 'delivered'
            and instr(t.topic, '/') > 0
            and (original_topic is null or substring(t.topic, instr(t.topic, '/') + 1) = original_topic)
            and json_unquote(json_extract(c.headers, '$."outboxd-original"')) = cast(lower(old_id) as binary)
        union all
        select c.id, c.topic, true
        from (select distinct topic from `outbox` force index (due)) as t
        straight_join `outbox` as c force index (due) on c.topic = t.topic and c.phase = _binary 'held'
        where original_phase = 'delivered'
            and instr(t.topic, '/') > 0
            and (original_topic is null or substring(t.topic, instr(t.topic, '/') + 1) = original_topic)
            and json_unquote(json_extract(c.headers, '$."outboxd-original"')) = cast(lower(old_id) as binary)
        order by 1;
    declare continue handler for not found begin end;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 6;
        if not is_enabled then
            signal sqlstate '55000' set message_text =
                'cancel and replace are not enabled: stop all older relays, then run "outboxd migrate --enable-features"';
        end if;
    end;
    if old_id is null or old_id not regexp '^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$' then
        signal sqlstate '22023' set message_text = 'cancel needs a message ID, written as a UUID with hyphens';
    end if;
    set original_id = unhex(replace(old_id, '-', ''));
    select m.topic, m.phase into original_topic, original_phase from `outbox` as m force index (primary) where m.id = original_id;
    begin
        
        
        declare found_id binary(16);
        declare found_topic varbinary(1001);
        declare found_uuid varbinary(36);
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock;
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
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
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
    COMMENT 'outboxd revision 7'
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
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
        
        set new_secret = coalesce(
            new_secret,
            
             concat('whsec_', to_base64(random_bytes(24))), 
            null
        );
        if new_secret is null then
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        elseif length(trim(trailing '=' from new_secret)) - 6 not between 32 and 86
            or new_secret collate utf8mb4_bin regexp '[^!-~]'
            or new_secret collate utf8mb4_bin not regexp '^whsec_([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use "whsec_" followed by 24 to 64 bytes in base64';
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
    COMMENT 'outboxd revision 12'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
    COMMENT 'outboxd revision 10'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
    COMMENT 'outboxd revision 11'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
        and state = 'disabled';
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
    COMMENT 'outboxd revision 9'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
        
        set new_secret = coalesce(
            new_secret,
            
             concat('whsec_', to_base64(random_bytes(24))), 
            null
        );
        if new_secret is null then
            signal sqlstate '0A000' set message_text = 'MariaDB before 10.10 cannot generate a secret; pass one, or use a client library';
        elseif length(trim(trailing '=' from new_secret)) - 6 not between 32 and 86
            or new_secret collate utf8mb4_bin regexp '[^!-~]'
            or new_secret collate utf8mb4_bin not regexp '^whsec_([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$'
        then
            signal sqlstate '22023' set message_text = 'invalid endpoint secret: use "whsec_" followed by 24 to 64 bytes in base64';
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
    COMMENT 'outboxd revision 13'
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
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
    COMMENT 'outboxd revision 8'
begin
    begin
        declare is_found boolean;
        begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 7;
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
    COMMENT 'outboxd revision 1'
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
    COMMENT 'outboxd revision 6'
begin
    declare is_enabled boolean;
    declare stored_payload longtext character set utf8mb4;
    declare callers_max bigint default @outboxd_payload_max;
    declare exit handler for sqlexception
        begin
            set @outboxd_payload_max = callers_max;
            resignal;
        end;
    
    select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 6;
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
    COMMENT 'outboxd revision 2'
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
            'a message was published outside the transaction that it tells about: begin, write your rows, publish, commit';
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
    
    
    
    if known_seq is not null then
        select true into is_duplicate from `outbox` force index (published) where seq = known_seq limit 1
          lock in share mode ;
    elseif known_id is not null then
        
        select true into is_duplicate from `outbox` force index (primary) where id = known_id
          lock in share mode ;
    end if;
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
    COMMENT 'outboxd revision 5'
begin
    declare cancelled, attempted, in_flight integer default 0;
    declare row_topic, row_key varbinary(1001);
    declare last_id, old_spared_id, seen_last_id, seen_spared_id, new_spared_id binary(16);
    declare last_state, spared_state varchar(7);
    declare moment, old_first_at, old_due_at, new_first_at, new_due_at datetime(6);
    declare was_forced, new_is_forced boolean;
    declare candidates cursor for
        select old_spared_id, row_topic, spared_state in ('new', 'failed') is true
        from dual
        where old_spared_id is not null and not old_spared_id <=> new_spared_id
        union all
        select last_id, row_topic, last_state in ('new', 'failed') is true
        from dual
        where last_id is not null and not last_id <=> new_spared_id;
    declare continue handler for not found begin end;
    begin
        declare is_enabled boolean;
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
        
        select count(*) > 0 into is_enabled from `outbox_versions` where works_with >= 6;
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
        declare needs_lock, was_attempted boolean;
        declare found_state varchar(11);
        declare continue handler for not found begin end;
        open candidates;
        each_message: loop
            set found_id = null, found_state = null;
            fetch candidates into found_id, found_topic, needs_lock;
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
                
                set in_flight = in_flight + (row_count() > 0 and found_state is null);
            else
                set in_flight = in_flight + 1;
            end if;
            if found_state in ('pending', 'held', 'dead') then
                
                delete from `outbox` where id = found_id;
                set cancelled = cancelled + (not was_attempted), attempted = attempted + was_attempted;
            else
                
                insert ignore into `outbox_control` (topic, `key`) values (found_topic, found_uuid);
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
/*!50001 VIEW `outbox_endpoint_deliveries` AS select `m`.`key` AS `endpoint_id`,json_unquote(json_extract(`m`.`headers`,'$."outboxd-tenant"')) AS `tenant`,lcase(insert(insert(insert(insert(hex(`m`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-')) AS `id`,coalesce(json_unquote(json_extract(`m`.`headers`,'$."outboxd-original"')),lcase(insert(insert(insert(insert(hex(`m`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-'))) AS `message_id`,json_unquote(json_extract(`m`.`headers`,'$."outboxd-topic"')) AS `topic`,if(`m`.`state` = 'held','pending',`m`.`state`) AS `status`,`m`.`attempts` AS `attempts`,`m`.`created_at` AS `created_at`,TIMESTAMP'1970-01-01 00:00:00.000000' + interval cast(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].at_ms')) as signed) * 1000 microsecond AS `last_attempt_at`,if(`m`.`state` in ('pending','held'),`m`.`available_at`,NULL) AS `next_attempt_at`,if(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].unanswered')) is null,cast(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].http_status')) as signed),NULL) AS `http_status`,if(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].unanswered')) is null,json_unquote(json_extract(`m`.`history`,concat('$[',greatest(json_length(`m`.`history`),1) - 1,'].response'))),NULL) AS `response`,`m`.`reason` AS `reason`,`m`.`last_error` AS `error` from `outbox` `m` FORCE INDEX (`waiting`) where `m`.`topic` like '%/@endpoints' */;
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
/*!50001 VIEW `outbox_readable` AS select lcase(insert(insert(insert(insert(hex(`outbox`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-')) AS `id`,convert(`outbox`.`topic` using utf8mb4) AS `topic`,convert(`outbox`.`key` using utf8mb4) AS `key`,convert(`outbox`.`dedup_key` using utf8mb4) AS `dedup_key`,`outbox`.`payload` AS `payload`,`outbox`.`headers` AS `headers`,`outbox`.`state` AS `state`,`outbox`.`attempts` AS `attempts`,`outbox`.`lapses` AS `lapses`,`outbox`.`reason` AS `reason`,`outbox`.`last_error` AS `last_error`,`outbox`.`created_at` AS `created_at`,`outbox`.`available_at` AS `available_at`,`outbox`.`expires_at` AS `expires_at`,`outbox`.`delivered_at` AS `delivered_at`,`outbox`.`dead_at` AS `dead_at`,`outbox`.`history` AS `history` from `outbox` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
