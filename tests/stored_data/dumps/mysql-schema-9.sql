-- Written by 6e594185. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fe7c-7bc8-715e-9e63-b01968b96ae2
-- sent /acme webhook-retrying 01a2fe7c-7d08-7c16-acc7-f21674c03821
-- sent /crm copy-dead 01a2fe7c-7b51-8ad9-b4d7-a323ec0d8389
-- sent /crm copy-in-flight 01a2fe7c-7f86-847d-977f-d480ac523a84
-- sent /crm copy-ordered-1 01a2fe7c-7b75-878e-af1a-f9d45fce7109
-- sent /crm copy-ordered-2 01a2fe7c-7b77-88d8-9c28-a38f9cc166c3
-- sent /crm copy-retrying 01a2fe7c-7b51-81be-a829-90ea921f31a6
-- sent /initech webhook-in-flight 01a2fe7c-7fa6-7915-8b68-0a6eae4da130
-- sent /lake copy-dead 01a2fe7c-7b51-83d1-aa2c-076f47bf0a36
-- sent /lake copy-in-flight 01a2fe7c-7f86-8fb7-a4c9-1f270060230f
-- sent /lake copy-ordered-1 01a2fe7c-7b75-80e0-97ac-e010d0c2700b
-- sent /lake copy-retrying 01a2fe7c-7b51-8b54-b18d-948c3a85bdb3
-- sent /ledger blocked-1 01a2fe7c-7ab1-739c-b207-5b6d52250767
-- sent /ledger in-flight-1 01a2fe7c-7f77-7383-867c-cc74a88a2a8d
-- sent /ledger retrying-1 01a2fe7c-7adf-731a-a9e9-4041bb8e3d86
-- sent /ledger run-1 01a2fe7c-84df-7019-a9fd-181d7318a544
-- sent /ledger run-2 01a2fe7c-84df-780e-9df9-4385001964f2
-- sent /ledger run-3 01a2fe7c-84df-7dec-a4e0-2e40391b5d2d
-- sent /ledger run-4 01a2fe7c-84e0-73c9-86f6-89d4c09229da
-- sent /ledger run-5 01a2fe7c-84e0-7858-ac1d-792309c5cab6
-- sent /orders cancelled-in-flight 01a2fe7c-7f94-79ff-a72e-c823fdc90657
-- sent /orders dead 01a2fe7c-7a35-793c-b11c-027b5fc35171
-- sent /orders delivered 01a2fe7c-7a11-795c-8c4c-da474f16bbe9
-- sent /orders discarded 01a2fe7c-7a3a-7b90-b4ff-d9424a85b639
-- sent /orders expired 01a2fe7c-7a5e-76e4-87e6-ebb3f4c7ba26
-- sent /orders in-flight 01a2fe7c-7f64-75b9-a564-e16159c6198b
-- sent /orders retrying 01a2fe7c-7a34-7839-a600-2fd95bac52ce
-- sent /payments in-doubt 01a2fe7c-7fba-7ae6-a60d-627d286cd4a8
-- sent /payments recorded 01a2fe7c-7d31-782e-a796-b70a86a00936
-- sent /quotas throttled-1 01a2fe7c-7b1f-72ad-a990-f893eb1e191f
-- sent /steps/1 checkpoint 01a2fe7c-7ba2-752a-aab4-7258d838702d
-- sent /steps/2 checkpoint 01a2fe7c-7ba2-752a-aab4-7258d838702d-s1
-- sent /ticks unnamed 01a2fe7c-78e0-7d2d-b9df-c73ffa270ad0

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
) ENGINE=InnoDB AUTO_INCREMENT=82 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C78E07D2DB9DFC73FFA270AD0,'ticks','ticks','{\"schedule\":\"ticks\",\"scheduled_at\":\"2027-01-10T07:25:00+00:00\"}','{\"outboxd-schedule\":\"ticks\",\"outboxd-scheduled-at\":\"2027-01-10T07:25:00+00:00\"}',NULL,'delivered',1,'2027-01-10 07:25:10.019589',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.005720','2027-01-10 07:25:00.040801',NULL,'[{\"attempt\": 1, \"took_ms\": 14, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for unnamed\", \"digest\": \"eb521e29c8b78908671cd4a87cc04600fe8be0aa710c34b3c86bc40379b3c751\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ticks\", \"ms\": 5, \"same\": true}], \"at_ms\": 1799565900040}]',NULL,1,'delivered','2027-01-10 07:25:00.040801');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7A11795C8C4CDA474F16BBE9,'orders',NULL,'{\"name\": \"delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}','order-1','delivered',1,'2027-01-10 07:25:10.379636',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.306006','2027-01-10 07:25:00.427040',NULL,'[{\"attempt\": 1, \"took_ms\": 31, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for delivered\", \"digest\": \"f4e3e90d7d63ea449f7b827aabec8fb3bd386fcec3ff087abc2ec0c3de21cbad\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 17, \"same\": true}], \"at_ms\": 1799565900427}]',NULL,2,'delivered','2027-01-10 07:25:00.427040');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7A347839A6002FD95BAC52CE,'orders',NULL,'{\"name\": \"retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',1,'2027-01-10 07:26:00.413669',NULL,0,'responded with 500: status 500 for retrying','retry',NULL,'2027-01-10 07:25:00.340629',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 14, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying\", \"http_status\": 500, \"response\": \"status 500 for retrying\", \"digest\": \"f4e3e90d7d63ea449f7b827aabec8fb3bd386fcec3ff087abc2ec0c3de21cbad\", \"request\": \"POST http://receiver.invalid/orders\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 12, \"same\": true}], \"at_ms\": 1799565900413}]',NULL,3,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7A35793CB11C027B5FC35171,'orders',NULL,'{\"name\": \"dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-10 07:25:10.379636',NULL,0,'responded with 410: status 410 for dead','cancelled',NULL,'2027-01-10 07:25:00.341667',NULL,'2027-01-10 07:25:00.413669','[{\"attempt\": 1, \"took_ms\": 12, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for dead\", \"http_status\": 410, \"response\": \"status 410 for dead\", \"digest\": \"f4e3e90d7d63ea449f7b827aabec8fb3bd386fcec3ff087abc2ec0c3de21cbad\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 7, \"same\": true}], \"at_ms\": 1799565900413}]',NULL,4,'dead','2027-01-10 07:25:00.413669');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7A3A7B90B4FFD9424A85B639,'orders',NULL,'{\"name\": \"discarded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-10 07:25:10.379636',NULL,0,'discarded by an operator','discarded',NULL,'2027-01-10 07:25:00.346888',NULL,'2027-01-10 07:25:01.558550','[{\"attempt\": 1, \"took_ms\": 16, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for discarded\", \"http_status\": 410, \"response\": \"status 410 for discarded\", \"digest\": \"f4e3e90d7d63ea449f7b827aabec8fb3bd386fcec3ff087abc2ec0c3de21cbad\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 14, \"same\": true}], \"at_ms\": 1799565900413}]',NULL,5,'dead','2027-01-10 07:25:01.558550');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7A5E76E487E6EBB3F4C7BA26,'orders',NULL,'{\"name\": \"expired\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:10.471003',NULL,0,NULL,NULL,'2027-01-10 07:25:00.482535','2027-01-10 07:25:00.382535','2027-01-10 07:25:00.499397',NULL,'[{\"attempt\": 1, \"took_ms\": 14, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for expired\", \"digest\": \"f4e3e90d7d63ea449f7b827aabec8fb3bd386fcec3ff087abc2ec0c3de21cbad\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 10, \"same\": true}], \"at_ms\": 1799565900499}]',NULL,6,'delivered','2027-01-10 07:25:00.499397');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7AB1739CB2075B6D52250767,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-10 07:25:10.512010',NULL,0,'responded with 410: status 410 for blocked-1','cancelled',NULL,'2027-01-10 07:25:00.465338',NULL,'2027-01-10 07:25:00.539453','[{\"attempt\": 1, \"took_ms\": 9, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for blocked-1\", \"http_status\": 410, \"response\": \"status 410 for blocked-1\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"request\": \"POST http://receiver.invalid/ledger\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 7, \"same\": true}], \"at_ms\": 1799565900539}]',NULL,7,'dead','2027-01-10 07:25:00.539453');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7AB677A085021C0FE207B754,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-10 07:25:00.470597',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.470597',NULL,NULL,'[]',NULL,8,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7AB77455A5BFCBF1DE329653,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-10 07:25:00.471349',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.471349',NULL,NULL,'[]',NULL,9,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7ADF731AA9E94041BB8E3D86,'ledger','retrying','{\"name\": \"retrying-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-10 07:26:00.621344',NULL,0,'responded with 500: status 500 for retrying-1','retry',NULL,'2027-01-10 07:25:00.511281',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 13, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying-1\", \"http_status\": 500, \"response\": \"status 500 for retrying-1\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"request\": \"POST http://receiver.invalid/ledger\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 12, \"same\": true}], \"at_ms\": 1799565900621}]',NULL,10,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7ADF7D45B10E35E45919A13C,'ledger','retrying','{\"name\": \"retrying-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-10 07:25:00.629802',NULL,0,'released because it has to wait for an earlier message of its key','interrupted',NULL,'2027-01-10 07:25:00.511942',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"released\", \"reason\": \"interrupted\", \"error\": \"released because it has to wait for an earlier message of its key\", \"wait\": {\"cause\": 0, \"delay_ms\": 0, \"earliest_ms\": 0, \"plain_ms\": 0, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"at_ms\": 1799565900629}]',NULL,11,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7B1F72ADA990F893EB1E191F,'quotas','throttled','{\"name\": \"throttled-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-10 07:26:00.672254',NULL,0,'responded with 429: status 429 for throttled-1','retry',NULL,'2027-01-10 07:25:00.575267',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 15, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 429: status 429 for throttled-1\", \"http_status\": 429, \"response\": \"status 429 for throttled-1\", \"digest\": \"d38ccd9eb27f2e31c52c7a4b2e3e0a4d8068a66b11689586578a7b4871fed61a\", \"request\": \"POST http://receiver.invalid/quotas\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 60000, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/quotas\", \"ms\": 13, \"same\": true}], \"at_ms\": 1799565900672}]',NULL,12,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7B51728EA3D94D17870F8CEF,'events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:10.700536',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.625246','2027-01-10 07:25:00.718159',NULL,'[{\"attempt\": 1, \"took_ms\": 1, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799565900718}]',NULL,13,'delivered','2027-01-10 07:25:00.718159');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7B5179518D9077E5BFE641B7,'events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:10.700536',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.625658','2027-01-10 07:25:00.718159',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799565900718}]',NULL,14,'delivered','2027-01-10 07:25:00.718159');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7B757496B276F69713783933,'events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:10.747756',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.661391','2027-01-10 07:25:00.760301',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799565900760}]',NULL,15,'delivered','2027-01-10 07:25:00.760301');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7B777469A21CBF148C4AD6FC,'events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:10.747756',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.663374','2027-01-10 07:25:00.782274',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799565900782}]',NULL,16,'delivered','2027-01-10 07:25:00.782274');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BA2752AAAB47258D838702D,'verbs',NULL,'{\"name\": \"checkpoint\", \"do\": \"steps\", \"url\": \"http://receiver.invalid/steps\", \"topic\": \"receipts\"}','{}',NULL,'pending',1,'2027-01-10 07:26:00.864809',NULL,0,'step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })','retry',NULL,'2027-01-10 07:25:00.706415',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 42, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"step 2: Ok(Response { status: 500, headers: [(\\\"content-length\\\", \\\"25\\\"), (\\\"connection\\\", \\\"close\\\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })\", \"http_status\": 500, \"response\": \"status 500 for checkpoint\", \"digest\": \"2236234fd664108a51bab79d10b1606007aee3cda30e0467fc6268c1f845c3a8\", \"request\": \"POST http://receiver.invalid/steps/2\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/steps/1\", \"ms\": 7, \"status\": 200, \"response\": \"status 200 for checkpoint\", \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"25\"]]}, {\"to\": \"POST http://receiver.invalid/steps/2\", \"step\": 1, \"ms\": 3, \"same\": true}], \"at_ms\": 1799565900864}]',0x0000000163686172676564,17,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BAC7CA499478F3478377F65,'lake/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b51-728e-a3d9-4d17870f8cef\", \"outboxd-stable-id\": \"01a2fe7c-7b51-8b54-b18d-948c3a85bdb3\"}',NULL,'delivered',1,'2027-01-10 07:25:10.794134',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.625246','2027-01-10 07:25:00.854716',NULL,'[{\"attempt\": 1, \"took_ms\": 40, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-retrying\", \"digest\": \"7a4cca459c194f537c390075a05b7ed5b31172588d6a570f206a9c3abf359e55\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 8, \"same\": true}], \"at_ms\": 1799565900854}]',NULL,19,'delivered','2027-01-10 07:25:00.854716');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BAC7CA58EF636E01613242F,'crm/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b51-7951-8d90-77e5bfe641b7\", \"outboxd-stable-id\": \"01a2fe7c-7b51-8ad9-b4d7-a323ec0d8389\"}',NULL,'dead',1,'2027-01-10 07:25:10.780941',NULL,0,'responded with 410: status 410 for copy-dead','cancelled',NULL,'2027-01-10 07:25:00.625658',NULL,'2027-01-10 07:25:00.820396','[{\"attempt\": 1, \"took_ms\": 21, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for copy-dead\", \"http_status\": 410, \"response\": \"status 410 for copy-dead\", \"digest\": \"227bfa8deeaee58d06687fa496867b9f3b10fbf4c854f76c5137112c1349f2bc\", \"request\": \"POST http://receiver.invalid/crm\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 19, \"same\": true}], \"at_ms\": 1799565900820}]',NULL,20,'dead','2027-01-10 07:25:00.820396');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BAC7CA594B133CE27AB3814,'crm/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b51-728e-a3d9-4d17870f8cef\", \"outboxd-stable-id\": \"01a2fe7c-7b51-81be-a829-90ea921f31a6\"}',NULL,'pending',1,'2027-01-10 07:26:00.854716',NULL,0,'responded with 500: status 500 for copy-retrying','retry',NULL,'2027-01-10 07:25:00.625246',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 35, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-retrying\", \"http_status\": 500, \"response\": \"status 500 for copy-retrying\", \"digest\": \"227bfa8deeaee58d06687fa496867b9f3b10fbf4c854f76c5137112c1349f2bc\", \"request\": \"POST http://receiver.invalid/crm\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 21, \"same\": true}], \"at_ms\": 1799565900854}]',NULL,18,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BAC7CA6866DB4E5C6E3F907,'lake/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b51-7951-8d90-77e5bfe641b7\", \"outboxd-stable-id\": \"01a2fe7c-7b51-83d1-aa2c-076f47bf0a36\"}',NULL,'delivered',1,'2027-01-10 07:25:10.794134',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.625658','2027-01-10 07:25:00.854716',NULL,'[{\"attempt\": 1, \"took_ms\": 25, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-dead\", \"digest\": \"7a4cca459c194f537c390075a05b7ed5b31172588d6a570f206a9c3abf359e55\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 16, \"same\": true}], \"at_ms\": 1799565900854}]',NULL,21,'delivered','2027-01-10 07:25:00.854716');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BC8715E9E63B01968B96AE2,'invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-10 07:25:10.780941',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.744183','2027-01-10 07:25:00.807989',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565900807}]',NULL,25,'delivered','2027-01-10 07:25:00.807989');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BD47451B439591335385EF8,'lake/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b75-7496-b276-f69713783933\", \"outboxd-stable-id\": \"01a2fe7c-7b75-80e0-97ac-e010d0c2700b\"}',NULL,'pending',1,'2027-01-10 07:26:00.841607',NULL,0,'responded with 500: status 500 for copy-ordered-1','retry',NULL,'2027-01-10 07:25:00.661391',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 11, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-ordered-1\", \"http_status\": 500, \"response\": \"status 500 for copy-ordered-1\", \"digest\": \"7a4cca459c194f537c390075a05b7ed5b31172588d6a570f206a9c3abf359e55\", \"request\": \"POST http://receiver.invalid/lake\", \"wait\": {\"cause\": 107710480, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 7, \"same\": true}], \"at_ms\": 1799565900841}]',NULL,27,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BD474538F3061CA8DE12CAA,'crm/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b75-7496-b276-f69713783933\", \"outboxd-stable-id\": \"01a2fe7c-7b75-878e-af1a-f9d45fce7109\"}',NULL,'delivered',1,'2027-01-10 07:25:10.780941',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.661391','2027-01-10 07:25:00.841607',NULL,'[{\"attempt\": 1, \"took_ms\": 25, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-1\", \"digest\": \"227bfa8deeaee58d06687fa496867b9f3b10fbf4c854f76c5137112c1349f2bc\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 14, \"same\": true}], \"at_ms\": 1799565900841}]',NULL,26,'delivered','2027-01-10 07:25:00.841607');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BE87984A8F607D750B79D3D,'crm/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b77-7469-a21c-bf148c4ad6fc\", \"outboxd-stable-id\": \"01a2fe7c-7b77-88d8-9c28-a38f9cc166c3\"}',NULL,'delivered',1,'2027-01-10 07:25:10.804113',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.663374','2027-01-10 07:25:00.854716',NULL,'[{\"attempt\": 1, \"took_ms\": 24, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-2\", \"digest\": \"227bfa8deeaee58d06687fa496867b9f3b10fbf4c854f76c5137112c1349f2bc\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 12, \"same\": true}], \"at_ms\": 1799565900854}]',NULL,29,'delivered','2027-01-10 07:25:00.854716');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7BE8798584213F7ACE7775B5,'lake/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7b77-7469-a21c-bf148c4ad6fc\", \"outboxd-stable-id\": \"01a2fe7c-7b77-89d8-9ef9-4b0ce3993336\"}',NULL,'held',0,'2027-01-10 07:25:00.776609',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.663374',NULL,NULL,'[]',NULL,30,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7C07716FAECF47D5E96D63FB,'hooks/invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fe7c-7bc8-715e-9e63-b01968b96ae2\", \"outboxd-stable-id\": \"01a2fe7c-7bc8-8d55-a075-d329127fb43f\"}',NULL,'delivered',1,'2027-01-10 07:25:10.838988',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.744183','2027-01-10 07:25:00.885415',NULL,'[{\"attempt\": 1, \"took_ms\": 7, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565900885}]',NULL,32,'delivered','2027-01-10 07:25:00.885415');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7C537D53BE102520C162C933,'hooks/@endpoints','ep_01a2fe7c5ef17433841297318c222dbb','{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fe7c-7bc8-715e-9e63-b01968b96ae2\", \"outboxd-stable-id\": \"01a2fe7c-7bc8-8d55-a075-d329127fb43f\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fe7c-7c07-716f-aecf-47d5e96d63fb\"}',NULL,'delivered',1,'2027-01-10 07:25:10.931628',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:00.744183','2027-01-10 07:25:00.952787',NULL,'[{\"attempt\": 1, \"took_ms\": 9, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for webhook-delivered\", \"digest\": \"3f47238787433b7c23152cc36ad537125dd4d42296afbed8a9c14f83b0985fc6\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 1, \"same\": true}], \"at_ms\": 1799565900952}]',NULL,33,'delivered','2027-01-10 07:25:00.952787');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D087C16ACC7F21674C03821,'invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-10 07:25:11.140663',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.064906','2027-01-10 07:25:01.150146',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901150}]',NULL,34,'delivered','2027-01-10 07:25:01.150146');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D1A74E5AE8B3C942D31D511,'invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\"}',NULL,'delivered',1,'2027-01-10 07:25:11.140663',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.082417','2027-01-10 07:25:01.150146',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901150}]',NULL,35,'delivered','2027-01-10 07:25:01.150146');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D31782EA796B70A86A00936,'payments',NULL,'{\"name\": \"recorded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-10 07:25:11.159419',NULL,0,'responded with 410: status 410 for recorded','cancelled',NULL,'2027-01-10 07:25:01.105625',NULL,'2027-01-10 07:25:01.172313','[{\"attempt\": 1, \"took_ms\": 12, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for recorded\", \"http_status\": 410, \"response\": \"status 410 for recorded\", \"digest\": \"5edaca3409f6f1835328c930821ad4927a057518ef083675dde5d4e9eea31a47\", \"request\": \"POST http://receiver.invalid/payments\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/payments\", \"ms\": 5, \"same\": true, \"content\": {\"headers\": [[\"content-type\", \"application/json\"], [\"idempotency-key\", \"01a2fe7c-7d31-782e-a796-b70a86a00936\"], [\"user-agent\", \"outboxd-webhook/0.2.0\"], [\"webhook-id\", \"01a2fe7c-7d31-782e-a796-b70a86a00936\"], [\"webhook-timestamp\", \"1799565901\"]], \"body_bytes\": 93, \"payload\": 1546916635, \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"23\"]]}}], \"at_ms\": 1799565901172}]',NULL,36,'dead','2027-01-10 07:25:01.172313');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D5C7DD8A59F14024217DF32,'hooks/invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fe7c-7d08-7c16-acc7-f21674c03821\", \"outboxd-stable-id\": \"01a2fe7c-7d08-861f-bfb5-5b2cb3dcea6c\"}',NULL,'delivered',1,'2027-01-10 07:25:11.168371',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.064906','2027-01-10 07:25:01.183941',NULL,'[{\"attempt\": 1, \"took_ms\": 1, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901183}]',NULL,37,'delivered','2027-01-10 07:25:01.183941');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D5C7DD9A5DF0F823D0FD8F0,'hooks/invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2fe7c-7d1a-74e5-ae8b-3c942d31d511\", \"outboxd-stable-id\": \"01a2fe7c-7d1a-8259-892f-80c101ac7e0f\"}',NULL,'delivered',1,'2027-01-10 07:25:11.168371',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.082417','2027-01-10 07:25:01.183941',NULL,'[{\"attempt\": 1, \"took_ms\": 2, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901183}]',NULL,38,'delivered','2027-01-10 07:25:01.183941');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D7E79A59C1FE29979A4E755,'hooks/@endpoints','ep_01a2fe7c5ef17433841297318c222dbb','{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fe7c-7d08-7c16-acc7-f21674c03821\", \"outboxd-stable-id\": \"01a2fe7c-7d08-861f-bfb5-5b2cb3dcea6c\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fe7c-7d5c-7dd8-a59f-14024217df32\"}',NULL,'pending',1,'2027-01-10 07:26:01.266353',NULL,0,'responded with 500: status 500 for webhook-retrying','retry',NULL,'2027-01-10 07:25:01.064906',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 25, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for webhook-retrying\", \"http_status\": 500, \"response\": \"status 500 for webhook-retrying\", \"digest\": \"3f47238787433b7c23152cc36ad537125dd4d42296afbed8a9c14f83b0985fc6\", \"request\": \"POST http://receiver.invalid/acme\", \"wait\": {\"cause\": 471921155, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 6, \"same\": true}], \"at_ms\": 1799565901266}]',NULL,40,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7D7E79A5A0352CF95CDFD505,'hooks/@endpoints','ep_01a2fe7c5f1d74f792a08ef45620b687','{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2fe7c-7d1a-74e5-ae8b-3c942d31d511\", \"outboxd-stable-id\": \"01a2fe7c-7d1a-8259-892f-80c101ac7e0f\", \"outboxd-tenant\": \"globex\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fe7c-7d5c-7dd9-a5df-0f823d0fd8f0\"}',NULL,'dead',1,'2027-01-10 07:25:11.215003',NULL,0,'tenant \"globex\" has a disabled endpoint, \"ep_01a2fe7c5f1d74f792a08ef45620b687\"; enable it, and resend what it missed','endpoint-disabled',NULL,'2027-01-10 07:25:01.082417',NULL,'2027-01-10 07:25:01.244211','[{\"attempt\": 1, \"took_ms\": 4, \"result\": \"dead\", \"reason\": \"endpoint-disabled\", \"error\": \"tenant \\\"globex\\\" has a disabled endpoint, \\\"ep_01a2fe7c5f1d74f792a08ef45620b687\\\"; enable it, and resend what it missed\", \"response\": \"Not sent: the endpoint is disabled\", \"at_ms\": 1799565901244}]',NULL,41,'dead','2027-01-10 07:25:01.244211');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7F6475B9A564E16159C6198B,'orders',NULL,'{\"name\": \"in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.354847',0xD5AE8532DBDE44E2BF436B521029AFB6,0,NULL,NULL,NULL,'2027-01-10 07:25:01.668459',NULL,NULL,'[]',NULL,43,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7F777383867CCC74A88A2A8D,'ledger','in-flight','{\"name\": \"in-flight-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.354516',0xD586BDD9B48F4E8AB2A96F3DEAA924CD,0,NULL,NULL,NULL,'2027-01-10 07:25:01.687363',NULL,NULL,'[]',NULL,44,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7F777CD7979E925E722A7EE0,'ledger','in-flight','{\"name\": \"in-flight-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-10 07:24:59.746214',NULL,0,'released because it has to wait for an earlier message of its key','interrupted',NULL,'2027-01-10 07:25:01.687907',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"released\", \"reason\": \"interrupted\", \"error\": \"released because it has to wait for an earlier message of its key\", \"wait\": {\"cause\": 0, \"delay_ms\": 0, \"earliest_ms\": 0, \"plain_ms\": 0, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"at_ms\": 1799565902746}]',NULL,45,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7F8678DB809C23B1800A209F,'events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:11.740038',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.702659','2027-01-10 07:25:01.751592',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799565901751}]',NULL,46,'delivered','2027-01-10 07:25:01.751592');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7F9479FFA72EC823FDC90657,'orders','cancelled','{\"name\": \"cancelled-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.354847',0xD5AE8532DBDE44E2BF436B521029AFB6,0,NULL,NULL,NULL,'2027-01-10 07:25:01.716735',NULL,NULL,'[]',NULL,47,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FA679158B680A6EAE4DA130,'invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'delivered',1,'2027-01-10 07:25:11.761035',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.734657','2027-01-10 07:25:01.777999',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901777}]',NULL,48,'delivered','2027-01-10 07:25:01.777999');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FB670E8ACB1F59E32C6CC54,'lake/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7f86-78db-809c-23b1800a209f\", \"outboxd-stable-id\": \"01a2fe7c-7f86-8fb7-a4c9-1f270060230f\"}',NULL,'delivered',1,'2027-01-10 07:25:11.767693',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.702659','2027-01-10 07:25:01.779779',NULL,'[{\"attempt\": 1, \"took_ms\": 5, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-in-flight\", \"digest\": \"7a4cca459c194f537c390075a05b7ed5b31172588d6a570f206a9c3abf359e55\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 3, \"same\": true}], \"at_ms\": 1799565901779}]',NULL,50,'delivered','2027-01-10 07:25:01.779779');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FB670E9AB8C3639EE17AFB5,'crm/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fe7c-7f86-78db-809c-23b1800a209f\", \"outboxd-stable-id\": \"01a2fe7c-7f86-847d-977f-d480ac523a84\"}',NULL,'processing',1,'2027-01-10 07:25:13.354252',0x1F47481D51CA47DAB96EC2282A6D3F12,0,NULL,NULL,NULL,'2027-01-10 07:25:01.702659',NULL,NULL,'[]',NULL,49,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FBA7AE6A60D627D286CD4A8,'payments',NULL,'{\"name\": \"in-doubt\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.355104',0xEC4A33128E594E88B8BE70185087170B,0,NULL,NULL,NULL,'2027-01-10 07:25:01.754778',NULL,NULL,'[]',NULL,52,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FD177A6ABC9865BAC4AE9F7,'hooks/invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2fe7c-7fa6-7915-8b68-0a6eae4da130\", \"outboxd-stable-id\": \"01a2fe7c-7fa6-8bc7-b18a-63cf44e5df95\"}',NULL,'delivered',1,'2027-01-10 07:25:11.791500',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:01.734657','2027-01-10 07:25:01.798573',NULL,'[{\"attempt\": 1, \"took_ms\": 1, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799565901798}]',NULL,53,'delivered','2027-01-10 07:25:01.798573');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C7FE57F178A14618F5AC010C6,'hooks/@endpoints','ep_01a2fe7c5f5372119e40b0490b0cc2d0','{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2fe7c-7fa6-7915-8b68-0a6eae4da130\", \"outboxd-stable-id\": \"01a2fe7c-7fa6-8bc7-b18a-63cf44e5df95\", \"outboxd-tenant\": \"initech\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fe7c-7fd1-77a6-abc9-865bac4ae9f7\"}',NULL,'processing',1,'2027-01-10 07:25:13.355264',0xED17E540D7C94F92AFCC2A9F7840A8FC,0,NULL,NULL,NULL,'2027-01-10 07:25:01.734657',NULL,NULL,'[]',NULL,54,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84DF7019A9FD181D7318A544,'ledger','run','{\"name\": \"run-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:13.144513',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.071103','2027-01-10 07:25:03.156666',NULL,'[{\"attempt\": 1, \"took_ms\": 6, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-1\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 1, \"same\": true}], \"at_ms\": 1799565903156}]',NULL,55,'delivered','2027-01-10 07:25:03.156666');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84DF780E9DF94385001964F2,'ledger','run','{\"name\": \"run-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:13.144513',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.071609','2027-01-10 07:25:03.164420',NULL,'[{\"attempt\": 1, \"took_ms\": 2, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-2\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 1, \"same\": true}], \"at_ms\": 1799565903164}]',NULL,56,'delivered','2027-01-10 07:25:03.164420');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84DF7DECA4E02E40391B5D2D,'ledger','run','{\"name\": \"run-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:13.144513',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.071951','2027-01-10 07:25:03.171799',NULL,'[{\"attempt\": 1, \"took_ms\": 2, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-3\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 1, \"same\": true}], \"at_ms\": 1799565903171}]',NULL,57,'delivered','2027-01-10 07:25:03.171799');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E073C986F689D4C09229DA,'ledger','run','{\"name\": \"run-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-10 07:25:13.144513',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.072300','2027-01-10 07:25:03.180609',NULL,'[{\"attempt\": 1, \"took_ms\": 2, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-4\", \"digest\": \"dd9d94ab54eecfdb14adf2ade521bee48640368f7aeb61c48d33f985807a5e9c\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 1, \"same\": true}], \"at_ms\": 1799565903180}]',NULL,58,'delivered','2027-01-10 07:25:03.180609');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E07858AC1D792309C5CAB6,'ledger','run','{\"name\": \"run-5\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.353753',0x1C9E44B5405F44BCA6BB842D1FAD0A3B,0,NULL,NULL,NULL,'2027-01-10 07:25:03.072590',NULL,NULL,'[]',NULL,59,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E07DCABC9513CBD0A3215F,'ledger','run','{\"name\": \"run-6\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.353753',0x1C9E44B5405F44BCA6BB842D1FAD0A3B,0,NULL,NULL,NULL,'2027-01-10 07:25:03.072938',NULL,NULL,'[]',NULL,60,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E172BFA368F19127C4092F,'ledger','run','{\"name\": \"run-7\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.353753',0x1C9E44B5405F44BCA6BB842D1FAD0A3B,0,NULL,NULL,NULL,'2027-01-10 07:25:03.073232',NULL,NULL,'[]',NULL,61,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E17711B568DA22463735BB,'ledger','run','{\"name\": \"run-8\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.353753',0x1C9E44B5405F44BCA6BB842D1FAD0A3B,0,NULL,NULL,NULL,'2027-01-10 07:25:03.073508',NULL,NULL,'[]',NULL,62,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C84E17C37974480AE0CA9A02F,'ledger','run','{\"name\": \"run-9\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-10 07:25:13.353753',0x1C9E44B5405F44BCA6BB842D1FAD0A3B,0,NULL,NULL,NULL,'2027-01-10 07:25:03.073856',NULL,NULL,'[]',NULL,63,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C864A7D61B2EACF519F9D1F1D,'orders','customer-7','{\"name\": \"waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',0,'2027-01-10 07:25:03.434965',NULL,0,NULL,NULL,'2126-12-17 07:25:03.434965','2027-01-10 07:25:03.434965',NULL,NULL,'[]',NULL,64,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C865B7D5E90BAF3BBE1BD29B7,'orders',NULL,'{\"name\": \"delayed\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2126-12-17 07:25:03.451963',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.451963',NULL,NULL,'[]',NULL,65,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C866B7A43834F066643ACB4AA,'reports',NULL,'{\"name\": \"paused\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.467754',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.467754',NULL,NULL,'[]',NULL,66,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C867B759AB8EFCF16EE3E4936,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.483455',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.483455',NULL,NULL,'[]',NULL,67,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C868B7859BE2A8BE8EAFE9A91,'ledger','waiting','{\"name\": \"waiting-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.499668',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.499668',NULL,NULL,'[]',NULL,68,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C868C72A79DB637D4433A2986,'ledger','waiting','{\"name\": \"waiting-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.500231',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.500231',NULL,NULL,'[]',NULL,69,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C868C77B694B0996267BA473B,'ledger','waiting','{\"name\": \"waiting-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.500550',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.500550',NULL,NULL,'[]',NULL,70,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C869C76A29E710E6F652CEEE9,'quotas','throttled','{\"name\": \"throttled-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.516521',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.516521',NULL,NULL,'[]',NULL,71,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C86AC7263BF0EA38E04ABC2C6,'events',NULL,'{\"name\": \"copy-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-10 07:25:03.532248',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.532248',NULL,NULL,'[]',NULL,72,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C86BC71CA8224BA7EE29E9653,'invoices',NULL,'{\"name\": \"webhook-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'pending',0,'2027-01-10 07:25:03.548210',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.548210',NULL,NULL,'[]',NULL,73,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C86F278D8BB2DBD041E044DA4,'orders',NULL,'\"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w==\"','{\"outboxd-content-type\": \"application/x-protobuf\"}',NULL,'pending',0,'2027-01-10 07:25:03.602653',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.602653',NULL,NULL,'[]',NULL,77,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C871B74EFBD4B34E2E463BDB0,'orders','cart-1','{\"name\": \"replacement\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-replace-key\": \"cart-1\"}',NULL,'pending',0,'2027-01-10 07:25:03.622407',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.643407',NULL,NULL,'[]',NULL,79,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C873073A5AEC8340375FA2072,'reports','report-1','{\"name\": \"replaced-after-the-upgrade\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-replace-key\": \"report-1\"}',NULL,'pending',0,'2027-01-10 07:25:03.664328',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.664328',NULL,NULL,'[]',NULL,80,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FE7C87407C51A8E2803C9D20D632,'invoices',NULL,'{\"name\": \"webhook-filtered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'pending',0,'2027-01-10 07:25:03.680916',NULL,0,NULL,NULL,NULL,'2027-01-10 07:25:03.680916',NULL,NULL,'[]',NULL,81,'live',NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_control` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL DEFAULT '',
  `paused_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799565894555}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799565894555}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799565894555}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','the IDs of ticks are derived from: "01a2fe7c-67b3-702e-a7c3-9d72b40a1aec"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this outbox belongs to the environment "production"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"crm","number":1,"id":"bc5cea5cb234f57c897d174dad437a18b088adbe90a637b92c6384d62f7c9865"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"hooks","number":1,"id":"fcdc34f333e32250edf3956d276e82c8f26c215cc65e655ee6e75a7fe1cd7abf"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"lake","number":1,"id":"37e3bd3fcfe3e726ddba271c8c3f514caa0e85a05e0210fc0fccf69afc3c2d49"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"ledger","number":1,"id":"7e29cb1faa1371d9927c375f72cffe7e353c835bc84f71285af52732da4fd605"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"orders","number":1,"id":"998f0eca9ae27092435700b8ae7241d7681a46340fd4332849346f588080023e"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"ticks","number":1,"id":"561a8a1814c4874d4b227d498cbbc00ef175a8d6ab1fb5857da545715fc89339"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fe7c-7f94-79ff-a72e-c823fdc90657',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fe7c-7f94-79ff-a72e-c823fdc90657 cancelled series',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fe7c-86cb-7a05-9f7f-3208cc8add41 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fe7c-8705-7c13-942e-c0a7640941f8 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('reports','','2027-01-10 07:25:01.623099');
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
  `config` mediumtext DEFAULT NULL,
  `notified_failing_since` datetime(6) DEFAULT NULL,
  `sealed` mediumtext DEFAULT NULL,
  `sealed_key` varchar(16) DEFAULT NULL,
  `is_sealed` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`id`),
  UNIQUE KEY `tenant` (`tenant`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fe7c5ef17433841297318c222dbb','acme',1,'http://receiver.invalid/acme','[\"invoices\"]','{\"x-plan\":\"[secret]\"}','',NULL,'2027-01-11 07:24:53.536000','enabled',NULL,NULL,'2027-01-10 07:25:01.242612','responded with 500: status 500 for webhook-retrying',1,'2027-01-10 07:24:53.365142','2027-01-10 07:24:53.540621',NULL,NULL,'HD5x/fDMo3gX6LsbhrsJlz5MxLIyFctg0Yf6RKTLGdwnnKoBP2h/X96OPhNcJ+vB9ofAUm4Q8gW8gBKBxdF4FgaI1Y73iK4fxH32WzeAe3Jf6Jj1dS5/EDC/QR82cvvVHuAm1tpOkwH4iij5kxj8pKoDUBtOtP5ipLuA9hV+L3Wl3slul3VPy0D9lCdrXl3foDVYaKoIP55rdSD3mRQ3vAOGn0RUIa++bKkPEVZZiNaak/nbJt/tnm69C1Wdo+Yr1874F5nFBe9MLQGXiBbIGemucyE9KARqbkq6h52mwUNu+mo4slbD/KHAMgAa7IYMC4PLepvoi5J1t8rfF0prXxP8hBuh53j2JY8/atZO4B9EJRNM4prZc53lD3MPe3JV8BgqUN0UPd9atUyg9N9k','fe7cf0cba09f',1);
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fe7c5f1d74f792a08ef45620b687','globex',1,'http://receiver.invalid/globex','[\"*\"]','{}','',NULL,NULL,'disabled','2027-01-10 07:24:53.635353','unpaid',NULL,NULL,2,'2027-01-10 07:24:53.408085','2027-01-10 07:24:53.635353',NULL,NULL,'XQlgkQl2Irywoz3RhzjPbFJBq+DjJdnOd89SwzXdZxx0HTab6Z4DCntFmTmJ4cHHliD3JJiR7+Cf0qdBT4nethnFVB3IoyosrPLawPlkE83J+V1GjbggnzoARVj/XUT9WJ9yPuU0ruPtG1dd9MzYq/ul/PJPd9Ib1lS2n3V2lh+FI8GrwlK66D3zVEjC86K1buRMwhCsZmH7lt/Hnb9BbusDnFqoDTVEbhAULJ+q8RWgS+WtroszdRyug77oehFyaRP9aMwNyHABdOxRTTV2r6WSJuMZpnG1ag5FB/yrFuDgw2N419SniThJ0K21jqz15yhvjfuixQ==','fe7cf0cba09f',1);
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fe7c5f5372119e40b0490b0cc2d0','initech',1,'http://receiver.invalid/initech','[\"*\"]','{}','',NULL,NULL,'enabled',NULL,NULL,NULL,NULL,2,'2027-01-10 07:24:53.462809','2027-01-10 07:24:53.789775','{\"filter\":{\"payload.name\": \"webhook-in-flight\"},\"format\":\"payload\"}',NULL,'bBOvgyYoWu5GeDugbPWZ/G4AcMiELl7PgF8v+M6S/qhZ/Te8q8Npw0wNlpq/W0XVq3pfqt6GqIY/UF5mK2vGySiQQG4oEgpaHlQWD/yMthUABRj12RQG5DKU11cZYIzeSJ1QPIKgxTTb9MoPqXyyTiiAiJ2qvTni+8H1I7r79knPOvKC1RpPGz6y9xVprH1n3pFv1wnH5RfPZ9oWmB4iTa9gkNDPd42h3DBRR3m8a7OZSPfTkwZbcWp4d+TnkFIvUoQ1k+oc5hWhkBjNeoG8djA00zJt65CYdOjokF3SQTKhTdrew5yxfV3osDWGtLIaK4NHW+pxFRfp','fe7cf0cba09f',1);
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
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5ea7-76d5-afa5-5540bc8ccda7','2027-01-10 07:24:53.289884','operator@laptop','command','stamp','environment \"production\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5ef1-7433-8412-97322e5199c4','2027-01-10 07:24:53.366234','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fe7c5ef17433841297318c222dbb\" of tenant \"acme\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5f1d-74f7-92a0-8ef526deccf2','2027-01-10 07:24:53.409311','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fe7c5f1d74f792a08ef45620b687\" of tenant \"globex\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5f53-7211-9e40-b04a5777f879','2027-01-10 07:24:53.463341','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fe7c5f5372119e40b0490b0cc2d0\" of tenant \"initech\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5fa0-70c1-83de-2ba87e96d3a0','2027-01-10 07:24:53.542910','operator@laptop','command','rotate-endpoint','endpoint \"ep_01a2fe7c5ef17433841297318c222dbb\" of tenant \"acme\": grace period of 86400 s',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-5ffa-743a-b997-f99bd38cc668','2027-01-10 07:24:53.635649','operator@laptop','command','disable-endpoint','endpoint \"ep_01a2fe7c5f1d74f792a08ef45620b687\" of tenant \"globex\": \"unpaid\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-6094-719d-a8ff-2436556f12aa','2027-01-10 07:24:53.790147','operator@laptop','command','update-endpoint','endpoint \"ep_01a2fe7c5f5372119e40b0490b0cc2d0\" of tenant \"initech\": config',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-7ef3-711c-9502-a09423e41010','2027-01-10 07:25:01.556062','operator@laptop','command','discard','01a2fe7c-7a3a-7b90-b4ff-d9424a85b639',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fe7c-7f30-7589-b727-137ee175f267','2027-01-10 07:25:01.619880','operator@laptop','command','pause','topic \"reports\"',1);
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
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2fe7c5f5372119e40b0490b0cc2d0',0x01A2FE7C7FE57F178A14618F5AC010C6,'[\"01A2FE7C7FE57F178A14618F5AC010C6\"]','2027-01-10 07:25:01.804000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('lake/events','ordered',0x01A2FE7C7BD47451B439591335385EF8,'[]','2027-01-10 07:25:00.786000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger',0x5A6FC3AB,0x01A2FE7C7AB1739CB2075B6D52250767,'[]','2027-01-10 07:25:00.495000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','in-flight',0x01A2FE7C7F777383867CCC74A88A2A8D,'[]','2027-01-10 07:25:01.730000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','retrying',0x01A2FE7C7ADF731AA9E94041BB8E3D86,'[]','2027-01-10 07:25:00.547000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','run',0x01A2FE7C84E07858AC1D792309C5CAB6,'[\"01A2FE7C84E07DCABC9513CBD0A3215F\",\"01A2FE7C84E172BFA368F19127C4092F\",\"01A2FE7C84E17711B568DA22463735BB\",\"01A2FE7C84E17C37974480AE0CA9A02F\"]','2027-01-10 07:25:03.135000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('quotas','throttled',NULL,'[]','2027-01-10 07:26:00.666000',5,'retry-after',1);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_limits` (
  `name` varbinary(255) NOT NULL,
  `revision` bigint(20) NOT NULL,
  `relay_shares` mediumblob NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_limits` (`name`, `revision`, `relay_shares`) VALUES ('bank',9,'{"last_start_us":1799565901773625,"handed_over_us":0,"relays":[{"relay":9312166943537598866,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799565901773625,"plugins":[],"renewed_us":1799565903277529,"expires_us":1799565913277529}]}');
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
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cancelled',NULL,NULL,'2027-01-10 07:25:03.580928','2027-01-10 07:25:03.580928',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cart-1',0x01A2FE7C871B74EFBD4B34E2E463BDB0,NULL,'2027-01-10 07:25:03.620773','2027-01-10 07:25:03.620773',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('reports','report-1',0x01A2FE7C873073A5AEC8340375FA2072,NULL,'2027-01-10 07:25:03.663093','2027-01-10 07:25:03.663093',0);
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
INSERT INTO `outbox_schedules` (`name`, `timetable`, `since_ms`, `last_tick_ms`) VALUES ('ticks','* * * * * (UTC)',1799565895609,1799565900000);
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
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-45,0,'2027-01-10 07:24:53.201823');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-44,0,'2027-01-10 07:24:53.195716');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-43,0,'2027-01-10 07:24:53.191516');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-42,0,'2027-01-10 07:24:53.220940');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-41,0,'2027-01-10 07:24:53.217062');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-40,0,'2027-01-10 07:24:53.213622');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-39,0,'2027-01-10 07:24:53.211606');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-38,0,'2027-01-10 07:24:53.208286');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-35,0,'2027-01-10 07:24:53.180319');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-34,0,'2027-01-10 07:24:53.182839');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-33,0,'2027-01-10 07:24:53.174284');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-32,0,'2027-01-10 07:24:52.823856');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-29,0,'2027-01-10 07:24:53.166965');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-19,0,'2027-01-10 07:24:53.188717');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-18,0,'2027-01-10 07:24:53.169232');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (9,9,'2027-01-10 07:24:52.827930');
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
    COMMENT 'outboxd revision 33'
begin
    declare cancelled, attempted, in_flight, missing integer default 0;
    declare row_topic varbinary(1001) default left(cast(old_topic as binary), 1001);
    declare series_key varbinary(1001) default left(cast(old_key as binary), 1001);
    declare seen_seq bigint;
    declare lower_fence, upper_fence binary(16);
    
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
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
    end;
    if old_topic is null or old_key is null then
        signal sqlstate '22004' set message_text = 'cancel needs a topic and a key; cancel a message without a key by its ID';
    end if;
    
    
    insert into `outbox_replacements` (topic, replace_key) values (row_topic, series_key) on duplicate key update is_forced = is_forced;
    select coalesce(max(m.seq), 0) into seen_seq
    from `outbox` as m force index (waiting)
    where m.`key` = series_key and m.topic = row_topic and m.phase in ('live', 'held');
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
    
    
    set lower_fence = unhex(replace(uuid(), '-', '')), upper_fence = unhex(replace(uuid(), '-', ''));
    insert ignore into `outbox` (id, topic, `key`, payload, state)
    values (lower_fence, row_topic, series_key, '0', 'delivered'), (upper_fence, concat(row_topic, x'01'), series_key, '0', 'delivered');
    begin
        declare candidates cursor for
            select m.id, m.topic, true, null, cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary)
            from `outbox` as m force index (waiting)
            where m.`key` = series_key
                and m.topic = row_topic
                and m.phase in ('live', 'held')
                and m.seq > seen_seq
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
    delete from `outbox` where id = lower_fence;
    delete from `outbox` where id = upper_fence;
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
    COMMENT 'outboxd revision 35'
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
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 43'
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
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    if instr(replace(lower(concat_ws(' ', new_url, new_headers)), '%5bsecret%5d', '[secret]'), '[secret]') > 0 then
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value';
    end if;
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
CREATE PROCEDURE `outbox_endpoint_configure`(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4,
    new_config longtext character set utf8mb4
)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
    COMMENT 'outboxd revision 45'
begin
    declare filter_fields, field_name, item longtext character set utf8mb4 collate utf8mb4_bin;
    declare has_valid_names, has_valid_values boolean default true;
    declare field_index, value_index, value_count integer default 0;
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
    end;
        select count(*) > 0 into is_found
        from `outbox_endpoints` force index (primary)
        where id = old_id and tenant = cast(old_tenant as binary)
        for update;
        if not is_found then
            signal sqlstate '22023' set message_text = 'endpoint not found: the tenant has none with this ID';
        end if;
    end;
    if if(
        json_valid(new_config),
        json_type(new_config) = 'OBJECT'
            and length(new_config) <= 32768
            and json_length(json_keys(new_config))
                = json_contains_path(new_config, 'one', '$.filter') + json_contains_path(new_config, 'one', '$.format'),
        false
    ) is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys "filter" and "format"';
    end if;
    set item = json_extract(new_config, '$.format');
    if item <> 'null' and item not regexp '^"[A-Za-z0-9._-]{1,64}"$' then
        signal sqlstate '22023' set message_text = 'invalid endpoint format: use a name of 1 to 64 letters, digits, ".", "_" and "-"';
    end if;
    set filter_fields = json_extract(new_config, '$.filter');
    if filter_fields is null or filter_fields = 'null' then
        set filter_fields = '{}';
    end if;
    set has_valid_names = json_type(filter_fields) = 'OBJECT' and json_length(filter_fields) <= 10;
    while has_valid_names and field_index < json_length(json_keys(filter_fields)) do
        set field_name = json_extract(json_keys(filter_fields), concat('$[', field_index, ']')), field_index = field_index + 1;
        set has_valid_names = length(field_name) <= 257 and field_name regexp '^"payload([.][A-Za-z0-9_-]+)+"$';
        if has_valid_names then
            set item = json_extract(filter_fields, concat('$.', field_name));
            if json_type(item) = 'ARRAY' then
                set has_valid_values = has_valid_values and json_length(item) > 0;
                set value_count = value_count + json_length(item), value_index = 0;
                while value_index < json_length(item) and value_count <= 1000 do
                    set has_valid_values = has_valid_values
                        and json_type(json_extract(item, concat('$[', value_index, ']'))) not in ('NULL', 'ARRAY', 'OBJECT');
                    set value_index = value_index + 1;
                end while;
            elseif json_type(item) = 'OBJECT' then
                set has_valid_values = has_valid_values and json_length(item) > 0 and json_length(item)
                    = coalesce(concat(json_extract(item, '$.min')) regexp '^[0-9-]', 0)
                    + coalesce(concat(json_extract(item, '$.max')) regexp '^[0-9-]', 0);
                set value_count = value_count + 1;
            else
                set has_valid_values = has_valid_values and item <> 'null', value_count = value_count + 1;
            end if;
        end if;
    end while;
    if has_valid_names is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint filter: use an object of at most 10 fields, with names such as "payload.region"';
    elseif has_valid_values is not true then
        signal sqlstate '22023' set message_text =
            'invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {"min": 1, "max": 9}';
    elseif value_count > 100 then
        signal sqlstate '22023' set message_text = 'invalid endpoint filter: use at most 100 values in total';
    end if;
    update `outbox_endpoints`
    set failing_since = if(state = 'enabled', null, failing_since),
        last_error = if(state = 'enabled', null, last_error),
        revision = revision + 1,
        config = new_config,
        updated_at = utc_timestamp(6)
    where id = old_id
        and cast(coalesce(config, '{}') as binary) <> cast(new_config as binary);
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
    COMMENT 'outboxd revision 41'
begin
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 39'
begin
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 40'
begin
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 38'
begin
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 42'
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
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    COMMENT 'outboxd revision 44'
begin
    declare old_headers, header_path longtext character set utf8mb4 collate utf8mb4_bin;
    declare is_changed, has_stray_mask boolean;
    declare header_index integer default 0;
    begin
        declare is_found boolean;
        begin
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'changing an endpoint needs a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
    select
        (url <> new_url or not (json_contains(topics, new_topics) and json_contains(new_topics, topics))) is true,
        (url <> new_url and instr(replace(lower(new_url), '%5bsecret%5d', '[secret]'), '[secret]') > 0) is true,
        headers
    into is_changed, has_stray_mask, old_headers
    from `outbox_endpoints`
    where id = old_id
    for update;
    while header_index < json_length(json_keys(new_headers)) do
        set header_path = concat('$.', json_extract(json_keys(new_headers), concat('$[', header_index, ']')));
        set header_index = header_index + 1;
        set has_stray_mask = has_stray_mask or (
            instr(replace(lower(json_unquote(json_extract(new_headers, header_path))), '%5bsecret%5d', '[secret]'), '[secret]') > 0
            and not (cast(json_unquote(json_extract(old_headers, header_path)) as binary)
                <=> cast(json_unquote(json_extract(new_headers, header_path)) as binary))
        );
    end while;
    if has_stray_mask then
        signal sqlstate '22023' set message_text =
            'invalid endpoint URL or header: "[secret]" only stands for the value that is stored in its place; pass the full value';
    end if;
    update `outbox_endpoints`
    set failing_since = if(is_changed and state = 'enabled', null, failing_since),
        last_error = if(is_changed and state = 'enabled', null, last_error),
        revision = revision + is_changed,
        url = coalesce(new_url, url),
        topics = coalesce(new_topics, topics),
        headers = coalesce(new_headers, headers),
        is_sealed = is_sealed and new_url is null and new_headers is null,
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
    COMMENT 'outboxd revision 34'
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
        
        declare exit handler for 1305
            signal sqlstate '25000' set message_text = 'cancel and replace need a transaction: begin, write your rows, call, commit';
        savepoint outboxd_publish;
        release savepoint outboxd_publish;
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
        new_topic, new_payload, coalesce(new_key, new_replace_key),
        coalesce(json_set(coalesce(new_headers, '{}'), '$."outboxd-replace-key"', new_replace_key), new_headers), null,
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
