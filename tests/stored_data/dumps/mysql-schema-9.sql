-- Written by 2d3d8c29. Don't edit this file: see ../README.md.
-- sent /acme webhook-delivered 01a2fb0d-9a46-7898-835f-88b04b077c21
-- sent /acme webhook-retrying 01a2fb0d-9ff7-768b-82cc-30fcfd5dae06
-- sent /crm copy-dead 01a2fb0d-97aa-8a7c-8c01-63120043b0b8
-- sent /crm copy-in-flight 01a2fb0d-aa28-824e-a2a7-3568d4370c1d
-- sent /crm copy-ordered-1 01a2fb0d-98b8-8d88-b537-634345886a0a
-- sent /crm copy-ordered-2 01a2fb0d-98c0-849c-9199-8151d2ec8b4e
-- sent /crm copy-retrying 01a2fb0d-9788-8109-b8c4-a5bff8299888
-- sent /initech webhook-in-flight 01a2fb0d-ab02-7619-b13f-4e77333ff9aa
-- sent /lake copy-dead 01a2fb0d-97aa-8856-b400-926d1478eb30
-- sent /lake copy-in-flight 01a2fb0d-aa28-8c31-9c7c-c5c043ad8528
-- sent /lake copy-ordered-1 01a2fb0d-98b8-8e95-a4a2-9dcc4cb75dee
-- sent /lake copy-retrying 01a2fb0d-9788-82aa-b1f7-fdd05c763e78
-- sent /ledger blocked-1 01a2fb0d-95cb-7b83-abf2-4530a2a6a456
-- sent /ledger in-flight-1 01a2fb0d-a9dc-7986-9e67-d0db355252ec
-- sent /ledger retrying-1 01a2fb0d-9689-77e6-8957-432cc3c93f7d
-- sent /ledger run-1 01a2fb0d-b0ef-777c-b2a4-51208b4a2c2b
-- sent /ledger run-2 01a2fb0d-b0ff-7640-ba1d-d61583804173
-- sent /ledger run-3 01a2fb0d-b109-73d3-9691-0966c3f38449
-- sent /ledger run-4 01a2fb0d-b109-7951-a320-a5a67110f3c0
-- sent /ledger run-5 01a2fb0d-b109-7b1a-a5da-a63334819406
-- sent /orders cancelled-in-flight 01a2fb0d-aa8e-7124-baa8-113fa297579a
-- sent /orders dead 01a2fb0d-9429-72a8-9f22-e495d250b538
-- sent /orders delivered 01a2fb0d-939b-7660-92a6-79ad44d614da
-- sent /orders discarded 01a2fb0d-945b-774c-8b87-e796e1ad6e80
-- sent /orders in-flight 01a2fb0d-a972-70dc-97c7-d349f656047f
-- sent /orders retrying 01a2fb0d-941a-7f32-8a5d-033db3875696
-- sent /payments in-doubt 01a2fb0d-ab7c-74ca-a42c-515ec14c78d4
-- sent /payments recorded 01a2fb0d-a1c8-793a-a02d-7185d3045591
-- sent /quotas throttled-1 01a2fb0d-96fc-72f1-84c2-d00450624b13
-- sent /steps/1 checkpoint 01a2fb0d-9985-7c2b-9a40-1a5ce60f7952
-- sent /steps/2 checkpoint 01a2fb0d-9985-7c2b-9a40-1a5ce60f7952-s1
-- sent /ticks unnamed 01a2fb0d-90e0-76fc-aedc-c5acbeb4007a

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
) ENGINE=InnoDB AUTO_INCREMENT=77 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D90E076FCAEDCC5ACBEB4007A,'ticks','ticks','{\"schedule\":\"ticks\",\"scheduled_at\":\"2027-01-09T15:25:00+00:00\"}','{\"outboxd-schedule\":\"ticks\",\"outboxd-scheduled-at\":\"2027-01-09T15:25:00+00:00\"}',NULL,'delivered',1,'2027-01-09 15:25:10.149117',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:00.032851','2027-01-09 15:25:00.359817',NULL,'[{\"attempt\": 1, \"took_ms\": 175, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for unnamed\", \"digest\": \"e314e3ca587efd4d1ded8d6180cafe143e27bb5cc7488a21fa06810d60d39e64\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ticks\", \"ms\": 65, \"same\": true}], \"at_ms\": 1799508300359}]',NULL,1,'delivered','2027-01-09 15:25:00.359817');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D939B766092A679AD44D614DA,'orders',NULL,'{\"name\": \"delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}','order-1','delivered',1,'2027-01-09 15:25:10.805451',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:00.706215','2027-01-09 15:25:00.983033',NULL,'[{\"attempt\": 1, \"took_ms\": 151, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for delivered\", \"digest\": \"300fb4b0442fc5f73affd26c795e2d9eab0593f772c3edd7e3b4143742365601\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 16, \"same\": true}], \"at_ms\": 1799508300983}]',NULL,2,'delivered','2027-01-09 15:25:00.983033');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D941A7F328A5D033DB3875696,'orders',NULL,'{\"name\": \"retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',1,'2027-01-09 15:26:01.174939',NULL,0,'responded with 500: status 500 for retrying','retry',NULL,'2027-01-09 15:25:00.827056',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 83, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying\", \"http_status\": 500, \"response\": \"status 500 for retrying\", \"digest\": \"300fb4b0442fc5f73affd26c795e2d9eab0593f772c3edd7e3b4143742365601\", \"request\": \"POST http://receiver.invalid/orders\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 58, \"same\": true}], \"at_ms\": 1799508301174}]',NULL,3,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D942972A89F22E495D250B538,'orders',NULL,'{\"name\": \"dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-09 15:25:10.995086',NULL,0,'responded with 410: status 410 for dead','cancelled',NULL,'2027-01-09 15:25:00.841297',NULL,'2027-01-09 15:25:01.134530','[{\"attempt\": 1, \"took_ms\": 68, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for dead\", \"http_status\": 410, \"response\": \"status 410 for dead\", \"digest\": \"300fb4b0442fc5f73affd26c795e2d9eab0593f772c3edd7e3b4143742365601\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 66, \"same\": true}], \"at_ms\": 1799508301134}]',NULL,4,'dead','2027-01-09 15:25:01.134530');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D945B774C8B87E796E1AD6E80,'orders',NULL,'{\"name\": \"discarded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-09 15:25:10.995086',NULL,0,'discarded by an operator','discarded',NULL,'2027-01-09 15:25:00.891601',NULL,'2027-01-09 15:25:05.791258','[{\"attempt\": 1, \"took_ms\": 102, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for discarded\", \"http_status\": 410, \"response\": \"status 410 for discarded\", \"digest\": \"300fb4b0442fc5f73affd26c795e2d9eab0593f772c3edd7e3b4143742365601\", \"request\": \"POST http://receiver.invalid/orders\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/orders\", \"ms\": 101, \"same\": true}], \"at_ms\": 1799508301223}]',NULL,5,'dead','2027-01-09 15:25:05.791258');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D94E67C7291DA6281DD1788F8,'orders',NULL,'{\"name\": \"expired\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-09 15:25:11.184201',NULL,0,'expired before it could be delivered','expired','2027-01-09 15:25:01.130889','2027-01-09 15:25:01.030889',NULL,'2027-01-09 15:25:01.223243','[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"dead\", \"reason\": \"expired\", \"error\": \"expired before it could be delivered\", \"at_ms\": 1799508301223}]',NULL,6,'dead','2027-01-09 15:25:01.223243');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D95CB7B83ABF24530A2A6A456,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-09 15:25:11.409771',NULL,0,'responded with 410: status 410 for blocked-1','cancelled',NULL,'2027-01-09 15:25:01.259812',NULL,'2027-01-09 15:25:01.513408','[{\"attempt\": 1, \"took_ms\": 34, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for blocked-1\", \"http_status\": 410, \"response\": \"status 410 for blocked-1\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"request\": \"POST http://receiver.invalid/ledger\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 21, \"same\": true}], \"at_ms\": 1799508301513}]',NULL,7,'dead','2027-01-09 15:25:01.513408');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D95D17E4DB53043E2A8F39FB4,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-09 15:25:01.266004',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.266004',NULL,NULL,'[]',NULL,8,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D95D273198027E53B892F3184,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-09 15:25:01.266224',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.266224',NULL,NULL,'[]',NULL,9,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D968977E68957432CC3C93F7D,'ledger','retrying','{\"name\": \"retrying-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-09 15:26:01.641636',NULL,0,'responded with 500: status 500 for retrying-1','retry',NULL,'2027-01-09 15:25:01.449585',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 34, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for retrying-1\", \"http_status\": 500, \"response\": \"status 500 for retrying-1\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"request\": \"POST http://receiver.invalid/ledger\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 24, \"same\": true}], \"at_ms\": 1799508301641}]',NULL,10,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D968F7C1EA4A027FF6316AB6B,'ledger','retrying','{\"name\": \"retrying-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-09 15:25:01.679590',NULL,0,'released because it has to wait for an earlier message of its key','interrupted',NULL,'2027-01-09 15:25:01.455877',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"released\", \"reason\": \"interrupted\", \"error\": \"released because it has to wait for an earlier message of its key\", \"wait\": {\"cause\": 0, \"delay_ms\": 0, \"earliest_ms\": 0, \"plain_ms\": 0, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"at_ms\": 1799508301679}]',NULL,11,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D96FC72F184C2D00450624B13,'quotas','throttled','{\"name\": \"throttled-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-09 15:26:02.002537',NULL,0,'responded with 429: status 429 for throttled-1','retry',NULL,'2027-01-09 15:25:01.564274',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 63, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 429: status 429 for throttled-1\", \"http_status\": 429, \"response\": \"status 429 for throttled-1\", \"digest\": \"77e19f68d86b71a1ea1d2b9a4144091b2e036caa64ac27eab1997e3d6d2ac922\", \"request\": \"POST http://receiver.invalid/quotas\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 60000, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/quotas\", \"ms\": 61, \"same\": true}], \"at_ms\": 1799508302002}]',NULL,12,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D97887831907F2AE70A149BEA,'events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:12.242768',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.704594','2027-01-09 15:25:02.320342',NULL,'[{\"attempt\": 1, \"took_ms\": 6, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799508302320}]',NULL,13,'delivered','2027-01-09 15:25:02.320342');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D97AA7300A6222459E6AE4AE5,'events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:12.242768',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.738290','2027-01-09 15:25:02.320342',NULL,'[{\"attempt\": 1, \"took_ms\": 6, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799508302320}]',NULL,14,'delivered','2027-01-09 15:25:02.320342');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D98B77EE486E2FFAD2AC50D9A,'events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:12.242768',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.008036','2027-01-09 15:25:02.320342',NULL,'[{\"attempt\": 1, \"took_ms\": 6, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799508302320}]',NULL,15,'delivered','2027-01-09 15:25:02.320342');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D98C077D4BABC3EB0E573C561,'events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:12.559098',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.016587','2027-01-09 15:25:02.679913',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799508302679}]',NULL,16,'delivered','2027-01-09 15:25:02.679913');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99857C2B9A401A5CE60F7952,'verbs',NULL,'{\"name\": \"checkpoint\", \"do\": \"steps\", \"url\": \"http://receiver.invalid/steps\", \"topic\": \"receipts\"}','{}',NULL,'pending',1,'2027-01-09 15:26:02.500964',NULL,0,'step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })','retry',NULL,'2027-01-09 15:25:02.213876',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 143, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"step 2: Ok(Response { status: 500, headers: [(\\\"content-length\\\", \\\"25\\\"), (\\\"connection\\\", \\\"close\\\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })\", \"http_status\": 500, \"response\": \"status 500 for checkpoint\", \"digest\": \"210c8497d5b0b8a291aba6d458be921611ee96dd58cdca8e75158a01f4879270\", \"request\": \"POST http://receiver.invalid/steps/2\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/steps/1\", \"ms\": 48, \"status\": 200, \"response\": \"status 200 for checkpoint\", \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"25\"]]}, {\"to\": \"POST http://receiver.invalid/steps/2\", \"step\": 1, \"ms\": 29, \"same\": true}], \"at_ms\": 1799508302500}]',0x0000000163686172676564,17,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FC8B4BC17D82C822BF,'crm/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-97aa-7300-a622-2459e6ae4ae5\", \"outboxd-stable-id\": \"01a2fb0d-97aa-8a7c-8c01-63120043b0b8\"}',NULL,'dead',1,'2027-01-09 15:25:12.420313',NULL,0,'responded with 410: status 410 for copy-dead','cancelled',NULL,'2027-01-09 15:25:01.738290',NULL,'2027-01-09 15:25:02.878629','[{\"attempt\": 1, \"took_ms\": 154, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for copy-dead\", \"http_status\": 410, \"response\": \"status 410 for copy-dead\", \"digest\": \"387deb7aa9d67a6d879dfc01b61b5995779115d6a2b580863d7efe164ea61a80\", \"request\": \"POST http://receiver.invalid/crm\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 151, \"same\": true}], \"at_ms\": 1799508302878}]',NULL,20,'dead','2027-01-09 15:25:02.878629');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FCA0452E62F9F8E0DE,'crm/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-98b7-7ee4-86e2-ffad2ac50d9a\", \"outboxd-stable-id\": \"01a2fb0d-98b8-8d88-b537-634345886a0a\"}',NULL,'delivered',1,'2027-01-09 15:25:12.420313',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.008036','2027-01-09 15:25:02.908411',NULL,'[{\"attempt\": 1, \"took_ms\": 195, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-1\", \"digest\": \"387deb7aa9d67a6d879dfc01b61b5995779115d6a2b580863d7efe164ea61a80\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 65, \"same\": true}], \"at_ms\": 1799508302908}]',NULL,22,'delivered','2027-01-09 15:25:02.908411');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FCADAE65C9567FFAB2,'lake/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-97aa-7300-a622-2459e6ae4ae5\", \"outboxd-stable-id\": \"01a2fb0d-97aa-8856-b400-926d1478eb30\"}',NULL,'delivered',1,'2027-01-09 15:25:12.559098',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.738290','2027-01-09 15:25:02.784535',NULL,'[{\"attempt\": 1, \"took_ms\": 127, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-dead\", \"digest\": \"af89ce2e0d1827407be1850432cc34420d493fa58da534e271b83b96ace9fab4\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 111, \"same\": true}], \"at_ms\": 1799508302784}]',NULL,21,'delivered','2027-01-09 15:25:02.784535');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FDBBDA92BD5F8E2E0E,'lake/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-9788-7831-907f-2ae70a149bea\", \"outboxd-stable-id\": \"01a2fb0d-9788-82aa-b1f7-fdd05c763e78\"}',NULL,'delivered',1,'2027-01-09 15:25:12.559098',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:01.704594','2027-01-09 15:25:02.878629',NULL,'[{\"attempt\": 1, \"took_ms\": 139, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-retrying\", \"digest\": \"af89ce2e0d1827407be1850432cc34420d493fa58da534e271b83b96ace9fab4\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 76, \"same\": true}], \"at_ms\": 1799508302878}]',NULL,19,'delivered','2027-01-09 15:25:02.878629');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FEABFA92CC189E6753,'crm/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-9788-7831-907f-2ae70a149bea\", \"outboxd-stable-id\": \"01a2fb0d-9788-8109-b8c4-a5bff8299888\"}',NULL,'pending',1,'2027-01-09 15:26:02.908411',NULL,0,'responded with 500: status 500 for copy-retrying','retry',NULL,'2027-01-09 15:25:01.704594',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 204, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-retrying\", \"http_status\": 500, \"response\": \"status 500 for copy-retrying\", \"digest\": \"387deb7aa9d67a6d879dfc01b61b5995779115d6a2b580863d7efe164ea61a80\", \"request\": \"POST http://receiver.invalid/crm\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 113, \"same\": true}], \"at_ms\": 1799508302908}]',NULL,18,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D99C979FFB2471CC5187009AF,'lake/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-98b7-7ee4-86e2-ffad2ac50d9a\", \"outboxd-stable-id\": \"01a2fb0d-98b8-8e95-a4a2-9dcc4cb75dee\"}',NULL,'pending',1,'2027-01-09 15:26:02.878629',NULL,0,'responded with 500: status 500 for copy-ordered-1','retry',NULL,'2027-01-09 15:25:02.008036',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 120, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for copy-ordered-1\", \"http_status\": 500, \"response\": \"status 500 for copy-ordered-1\", \"digest\": \"af89ce2e0d1827407be1850432cc34420d493fa58da534e271b83b96ace9fab4\", \"request\": \"POST http://receiver.invalid/lake\", \"wait\": {\"cause\": 225033629, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"carryover\": {\"probe_due_ms\": 15000}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 98, \"same\": true}], \"at_ms\": 1799508302878}]',NULL,23,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9A467898835F88B04B077C21,'invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-09 15:25:12.729899',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.406628','2027-01-09 15:25:02.898778',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508302898}]',NULL,25,'delivered','2027-01-09 15:25:02.898778');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9B2D7B24903BCC4618B1FD63,'lake/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-98c0-77d4-babc-3eb0e573c561\", \"outboxd-stable-id\": \"01a2fb0d-98c0-8feb-82de-d7539dfc18dc\"}',NULL,'held',0,'2027-01-09 15:25:02.637713',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.016587',NULL,NULL,'[]',NULL,27,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9B2D7B2599143800F42D268D,'crm/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-98c0-77d4-babc-3eb0e573c561\", \"outboxd-stable-id\": \"01a2fb0d-98c0-849c-9199-8151d2ec8b4e\"}',NULL,'delivered',1,'2027-01-09 15:25:12.905577',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.016587','2027-01-09 15:25:03.102546',NULL,'[{\"attempt\": 1, \"took_ms\": 61, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-2\", \"digest\": \"387deb7aa9d67a6d879dfc01b61b5995779115d6a2b580863d7efe164ea61a80\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/crm\", \"ms\": 60, \"same\": true}], \"at_ms\": 1799508303102}]',NULL,26,'delivered','2027-01-09 15:25:03.102546');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9C3274719497B922EBDB9554,'hooks/invoices',NULL,'{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fb0d-9a46-7898-835f-88b04b077c21\", \"outboxd-stable-id\": \"01a2fb0d-9a46-8128-83d6-77a2fd7d2748\"}',NULL,'delivered',1,'2027-01-09 15:25:13.108398',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.406628','2027-01-09 15:25:03.218768',NULL,'[{\"attempt\": 1, \"took_ms\": 45, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508303218}]',NULL,29,'delivered','2027-01-09 15:25:03.218768');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9D727430A40FE6A3201BE641,'hooks/@endpoints','ep_01a2fb0c96ff70a9b32e460a675817ef','{\"name\": \"webhook-delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fb0d-9a46-7898-835f-88b04b077c21\", \"outboxd-stable-id\": \"01a2fb0d-9a46-8128-83d6-77a2fd7d2748\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fb0d-9c32-7471-9497-b922ebdb9554\"}',NULL,'delivered',1,'2027-01-09 15:25:13.478292',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:02.406628','2027-01-09 15:25:03.607956',NULL,'[{\"attempt\": 1, \"took_ms\": 107, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for webhook-delivered\", \"digest\": \"fb92d230ef184165d1699c3972aba87803a3fc4cd210c87f6e47a10d0a45868f\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 15, \"same\": true}], \"at_ms\": 1799508303607}]',NULL,30,'delivered','2027-01-09 15:25:03.607956');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0D9FF7768B82CC30FCFD5DAE06,'invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'delivered',1,'2027-01-09 15:25:13.911187',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:03.863500','2027-01-09 15:25:04.043135',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508304043}]',NULL,31,'delivered','2027-01-09 15:25:04.043135');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA0AA742CACEA22E4F2938BDC,'hooks/invoices',NULL,'{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fb0d-9ff7-768b-82cc-30fcfd5dae06\", \"outboxd-stable-id\": \"01a2fb0d-9ff7-83d1-b8b7-f6322098f7b6\"}',NULL,'delivered',1,'2027-01-09 15:25:14.160658',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:03.863500','2027-01-09 15:25:04.242753',NULL,'[{\"attempt\": 1, \"took_ms\": 21, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508304242}]',NULL,32,'delivered','2027-01-09 15:25:04.242753');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA0DA77D38ED86D678B24525D,'invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\"}',NULL,'delivered',1,'2027-01-09 15:25:14.251988',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:04.090619','2027-01-09 15:25:04.324812',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508304324}]',NULL,33,'delivered','2027-01-09 15:25:04.324812');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA1727678BD468471762E1802,'hooks/@endpoints','ep_01a2fb0c96ff70a9b32e460a675817ef','{\"name\": \"webhook-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\", \"outboxd-original\": \"01a2fb0d-9ff7-768b-82cc-30fcfd5dae06\", \"outboxd-stable-id\": \"01a2fb0d-9ff7-83d1-b8b7-f6322098f7b6\", \"outboxd-tenant\": \"acme\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fb0d-a0aa-742c-acea-22e4f2938bdc\"}',NULL,'pending',1,'2027-01-09 15:26:04.627347',NULL,0,'responded with 500: status 500 for webhook-retrying','retry',NULL,'2027-01-09 15:25:03.863500',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 182, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"responded with 500: status 500 for webhook-retrying\", \"http_status\": 500, \"response\": \"status 500 for webhook-retrying\", \"digest\": \"fb92d230ef184165d1699c3972aba87803a3fc4cd210c87f6e47a10d0a45868f\", \"request\": \"POST http://receiver.invalid/acme\", \"wait\": {\"cause\": 4176458615, \"delay_ms\": 60000, \"earliest_ms\": 0, \"plain_ms\": 60000, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"exchanges\": [{\"to\": \"POST http://receiver.invalid/acme\", \"ms\": 45, \"same\": true}], \"at_ms\": 1799508304627}]',NULL,34,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA1C4756FBCAFC57B94BD5B27,'hooks/invoices',NULL,'{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2fb0d-a0da-77d3-8ed8-6d678b24525d\", \"outboxd-stable-id\": \"01a2fb0d-a0da-86e6-a649-02d2338b6de0\"}',NULL,'delivered',1,'2027-01-09 15:25:14.498807',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:04.090619','2027-01-09 15:25:04.616055',NULL,'[{\"attempt\": 1, \"took_ms\": 16, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508304616}]',NULL,35,'delivered','2027-01-09 15:25:04.616055');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA1C8793AA02D7185D3045591,'payments',NULL,'{\"name\": \"recorded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-09 15:25:14.816138',NULL,0,'responded with 410: status 410 for recorded','cancelled',NULL,'2027-01-09 15:25:04.328698',NULL,'2027-01-09 15:25:04.899236','[{\"attempt\": 1, \"took_ms\": 68, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"responded with 410: status 410 for recorded\", \"http_status\": 410, \"response\": \"status 410 for recorded\", \"digest\": \"fe45f016830d7314d8a130ea08b1d3e0c7205b5fc2f309e0a7aba0e178b8aee2\", \"request\": \"POST http://receiver.invalid/payments\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/payments\", \"ms\": 46, \"same\": true, \"content\": {\"headers\": [[\"content-type\", \"application/json\"], [\"idempotency-key\", \"01a2fb0d-a1c8-793a-a02d-7185d3045591\"], [\"user-agent\", \"outboxd-webhook/0.2.0\"], [\"webhook-id\", \"01a2fb0d-a1c8-793a-a02d-7185d3045591\"], [\"webhook-timestamp\", \"1799508304\"]], \"body_bytes\": 93, \"payload\": 1546916635, \"response_headers\": [[\"connection\", \"close\"], [\"content-length\", \"23\"]]}}], \"at_ms\": 1799508304899}]',NULL,36,'dead','2027-01-09 15:25:04.899236');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA2C67BE4868A6282FCC34E85,'hooks/@endpoints','ep_01a2fb0c981870038573d3c7f167c7e4','{\"name\": \"webhook-disabled\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"globex\", \"outboxd-original\": \"01a2fb0d-a0da-77d3-8ed8-6d678b24525d\", \"outboxd-stable-id\": \"01a2fb0d-a0da-86e6-a649-02d2338b6de0\", \"outboxd-tenant\": \"globex\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fb0d-a1c4-756f-bcaf-c57b94bd5b27\"}',NULL,'dead',1,'2027-01-09 15:25:14.696805',NULL,0,'tenant \"globex\" has a disabled endpoint, \"ep_01a2fb0c981870038573d3c7f167c7e4\"; enable it, and resend what it missed','endpoint-disabled',NULL,'2027-01-09 15:25:04.090619',NULL,'2027-01-09 15:25:04.747084','[{\"attempt\": 1, \"took_ms\": 3, \"result\": \"dead\", \"reason\": \"endpoint-disabled\", \"error\": \"tenant \\\"globex\\\" has a disabled endpoint, \\\"ep_01a2fb0c981870038573d3c7f167c7e4\\\"; enable it, and resend what it missed\", \"response\": \"Not sent: the endpoint is disabled\", \"at_ms\": 1799508304747}]',NULL,37,'dead','2027-01-09 15:25:04.747084');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA97270DC97C7D349F656047F,'orders',NULL,'{\"name\": \"in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:16.856393',0xE9470EFCC5E14C96927E303C08084042,0,NULL,NULL,NULL,'2027-01-09 15:25:06.290138',NULL,NULL,'[]',NULL,38,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA9DC79869E67D0DB355252EC,'ledger','in-flight','{\"name\": \"in-flight-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:16.856217',0x78BE6E336083448CA48A2F506B4290EC,0,NULL,NULL,NULL,'2027-01-09 15:25:06.396693',NULL,NULL,'[]',NULL,39,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DA9E07807B4BF0EFF58238723,'ledger','in-flight','{\"name\": \"in-flight-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-09 15:25:04.767126',NULL,0,'released because it has to wait for an earlier message of its key','interrupted',NULL,'2027-01-09 15:25:06.400626',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"released\", \"reason\": \"interrupted\", \"error\": \"released because it has to wait for an earlier message of its key\", \"wait\": {\"cause\": 0, \"delay_ms\": 0, \"earliest_ms\": 0, \"plain_ms\": 0, \"failing_ms\": 0, \"releases\": 0, \"is_slowed\": false}, \"at_ms\": 1799508307767}]',NULL,40,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DAA287C00A4FB8C227F9E8F81,'events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:16.705001',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:06.472864','2027-01-09 15:25:06.875560',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 2, \"at_ms\": 1799508306875}]',NULL,41,'delivered','2027-01-09 15:25:06.875560');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DAA8E7124BAA8113FA297579A,'orders','cancelled','{\"name\": \"cancelled-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:16.828402',0x8E48F01965D841EFBBB8F3E793AA2453,0,NULL,NULL,NULL,'2027-01-09 15:25:06.580772',NULL,NULL,'[]',NULL,42,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DAB027619B13F4E77333FF9AA,'invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'delivered',1,'2027-01-09 15:25:16.828402',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:06.690469','2027-01-09 15:25:06.977942',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508306977}]',NULL,43,'delivered','2027-01-09 15:25:06.977942');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DAB7C74CAA42C515EC14C78D4,'payments',NULL,'{\"name\": \"in-doubt\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:17.156680',0xA291EB3945A94AF2A44AA108FBFB94F7,0,NULL,NULL,NULL,'2027-01-09 15:25:06.812414',NULL,NULL,'[]',NULL,44,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DABA67721A7DAD457A6D668CB,'crm/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-aa28-7c00-a4fb-8c227f9e8f81\", \"outboxd-stable-id\": \"01a2fb0d-aa28-824e-a2a7-3568d4370c1d\"}',NULL,'processing',1,'2027-01-09 15:25:16.984677',0x6EE1BB588B964DA1B043393BECD9891B,0,NULL,NULL,NULL,'2027-01-09 15:25:06.472864',NULL,NULL,'[]',NULL,45,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DABA67723B52F65F57F3B4140,'lake/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2fb0d-aa28-7c00-a4fb-8c227f9e8f81\", \"outboxd-stable-id\": \"01a2fb0d-aa28-8c31-9c7c-c5c043ad8528\"}',NULL,'delivered',1,'2027-01-09 15:25:17.053561',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:06.472864','2027-01-09 15:25:07.137828',NULL,'[{\"attempt\": 1, \"took_ms\": 24, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-in-flight\", \"digest\": \"af89ce2e0d1827407be1850432cc34420d493fa58da534e271b83b96ace9fab4\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/lake\", \"ms\": 23, \"same\": true}], \"at_ms\": 1799508307137}]',NULL,46,'delivered','2027-01-09 15:25:07.137828');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DABF775539CB82765013060D8,'hooks/invoices',NULL,'{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2fb0d-ab02-7619-b13f-4e77333ff9aa\", \"outboxd-stable-id\": \"01a2fb0d-ab02-890c-967e-d1ea82e6b45d\"}',NULL,'delivered',1,'2027-01-09 15:25:17.147286',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:06.690469','2027-01-09 15:25:07.215006',NULL,'[{\"attempt\": 1, \"took_ms\": 22, \"result\": \"delivered\", \"copies\": 1, \"at_ms\": 1799508307215}]',NULL,48,'delivered','2027-01-09 15:25:07.215006');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DAD0E78FEAE2EA5F35709D0E3,'hooks/@endpoints','ep_01a2fb0c9908720890ba8af87856ea3e','{\"name\": \"webhook-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\", \"outboxd-original\": \"01a2fb0d-ab02-7619-b13f-4e77333ff9aa\", \"outboxd-stable-id\": \"01a2fb0d-ab02-890c-967e-d1ea82e6b45d\", \"outboxd-tenant\": \"initech\", \"outboxd-topic\": \"invoices\", \"outboxd-via\": \"01a2fb0d-abf7-7553-9cb8-2765013060d8\"}',NULL,'processing',1,'2027-01-09 15:25:17.284887',0xB0356948855149F4981FF7B6F7F40108,0,NULL,NULL,NULL,'2027-01-09 15:25:06.690469',NULL,NULL,'[]',NULL,49,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB0EF777CB2A451208B4A2C2B,'ledger','run','{\"name\": \"run-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:18.350559',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:08.207687','2027-01-09 15:25:08.408623',NULL,'[{\"attempt\": 1, \"took_ms\": 35, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-1\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 6, \"same\": true}], \"at_ms\": 1799508308408}]',NULL,50,'delivered','2027-01-09 15:25:08.408623');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB0FF7640BA1DD61583804173,'ledger','run','{\"name\": \"run-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:18.350559',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:08.223504','2027-01-09 15:25:08.454625',NULL,'[{\"attempt\": 1, \"took_ms\": 9, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-2\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 7, \"same\": true}], \"at_ms\": 1799508308454}]',NULL,51,'delivered','2027-01-09 15:25:08.454625');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB10973D396910966C3F38449,'ledger','run','{\"name\": \"run-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:18.350559',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:08.233342','2027-01-09 15:25:08.514851',NULL,'[{\"attempt\": 1, \"took_ms\": 18, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-3\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 8, \"same\": true}], \"at_ms\": 1799508308514}]',NULL,52,'delivered','2027-01-09 15:25:08.514851');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB1097951A320A5A67110F3C0,'ledger','run','{\"name\": \"run-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-09 15:25:18.350559',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:08.233627','2027-01-09 15:25:08.574868',NULL,'[{\"attempt\": 1, \"took_ms\": 9, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for run-4\", \"digest\": \"f35b5347d004df4078f3a2150ea9303283700f9ccee41190928b5f24a5ca87d0\", \"exchanges\": [{\"to\": \"POST http://receiver.invalid/ledger\", \"ms\": 5, \"same\": true}], \"at_ms\": 1799508308574}]',NULL,53,'delivered','2027-01-09 15:25:08.574868');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB1097B1AA5DAA63334819406,'ledger','run','{\"name\": \"run-5\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:18.643705',0x7D49752DDC8A4A328D58AD8484F72EE6,0,NULL,NULL,NULL,'2027-01-09 15:25:08.233734',NULL,NULL,'[]',NULL,54,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB1117B568245CF426C79664F,'ledger','run','{\"name\": \"run-6\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:18.643705',0x7D49752DDC8A4A328D58AD8484F72EE6,0,NULL,NULL,NULL,'2027-01-09 15:25:08.241810',NULL,NULL,'[]',NULL,55,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB1117F85A4A27D2F03532208,'ledger','run','{\"name\": \"run-7\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:18.643705',0x7D49752DDC8A4A328D58AD8484F72EE6,0,NULL,NULL,NULL,'2027-01-09 15:25:08.242019',NULL,NULL,'[]',NULL,56,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB1127144B3EBD74AE951E013,'ledger','run','{\"name\": \"run-8\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:18.643705',0x7D49752DDC8A4A328D58AD8484F72EE6,0,NULL,NULL,NULL,'2027-01-09 15:25:08.242104',NULL,NULL,'[]',NULL,57,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB11272628B2E9A17AC55F18E,'ledger','run','{\"name\": \"run-9\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-09 15:25:18.643705',0x7D49752DDC8A4A328D58AD8484F72EE6,0,NULL,NULL,NULL,'2027-01-09 15:25:08.242174',NULL,NULL,'[]',NULL,58,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB488750E8B00AD7F8102878E,'orders','customer-7','{\"name\": \"waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',0,'2027-01-09 15:25:09.128420',NULL,0,NULL,NULL,'2126-12-16 15:25:09.128420','2027-01-09 15:25:09.128420',NULL,NULL,'[]',NULL,59,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB4D876F5AE1DE366F9D6BF5F,'orders',NULL,'{\"name\": \"delayed\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2126-12-16 15:25:09.208544',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.208544',NULL,NULL,'[]',NULL,60,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB5457CE9A8AF34A3732B557B,'reports',NULL,'{\"name\": \"paused\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.317926',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.317926',NULL,NULL,'[]',NULL,61,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB59270338021D72D5BA6593D,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.394106',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.394106',NULL,NULL,'[]',NULL,62,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB5E17A48A47B4CDBD29A1DC1,'ledger','waiting','{\"name\": \"waiting-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.473752',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.473752',NULL,NULL,'[]',NULL,63,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB5E87CBB8F1913B21751AC13,'ledger','waiting','{\"name\": \"waiting-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.480923',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.480923',NULL,NULL,'[]',NULL,64,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB5F072718582CE0E0304337C,'ledger','waiting','{\"name\": \"waiting-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.488257',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.488257',NULL,NULL,'[]',NULL,65,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB63A79C994A97E51B7DC6C97,'quotas','throttled','{\"name\": \"throttled-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.562721',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.562721',NULL,NULL,'[]',NULL,66,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB6837B599CFC02B2A4E0C4CB,'events',NULL,'{\"name\": \"copy-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-09 15:25:09.635822',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.635822',NULL,NULL,'[]',NULL,67,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB6E07F1EB7E7DE04E757A90E,'invoices',NULL,'{\"name\": \"webhook-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"acme\"}',NULL,'pending',0,'2027-01-09 15:25:09.729063',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:09.729063',NULL,NULL,'[]',NULL,68,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB8567A83AB0715447BE61D89,'orders',NULL,'\"base64:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+P0BBQkNERUZHSElKS0xNTk9QUVJTVFVWV1hZWltcXV5fYGFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJGSk5SVlpeYmZqbnJ2en6ChoqOkpaanqKmqq6ytrq+wsbKztLW2t7i5uru8vb6/wMHCw8TFxsfIycrLzM3Oz9DR0tPU1dbX2Nna29zd3t/g4eLj5OXm5+jp6uvs7e7v8PHy8/T19vf4+fr7/P3+/w==\"','{\"outboxd-content-type\": \"application/x-protobuf\"}',NULL,'pending',0,'2027-01-09 15:25:10.112310',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:10.112310',NULL,NULL,'[]',NULL,72,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB90B77E5AFA58878AA1DD77F,'orders','cart-1','{\"name\": \"replacement\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-replace-key\": \"cart-1\"}',NULL,'pending',0,'2027-01-09 15:25:10.210596',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:10.283596',NULL,NULL,'[]',NULL,74,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB9557613B238F080D25C571C,'reports','report-1','{\"name\": \"replaced-after-the-upgrade\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-replace-key\": \"report-1\"}',NULL,'pending',0,'2027-01-09 15:25:10.357446',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:10.357446',NULL,NULL,'[]',NULL,75,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2FB0DB9AC779A95471E0EADB0CA46,'invoices',NULL,'{\"name\": \"webhook-filtered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"tenant\": \"initech\"}',NULL,'pending',0,'2027-01-09 15:25:10.444580',NULL,0,NULL,NULL,NULL,'2027-01-09 15:25:10.444580',NULL,NULL,'[]',NULL,76,'live',NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_control` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL DEFAULT '',
  `paused_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"crm","topics":"events","order":"none","former_name":null},"seen_ms":1799508283535}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"hooks","topics":"invoices","order":"none","former_name":null},"seen_ms":1799508283535}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','a relay has seen this subscriber lately: {"subscriber":{"name":"lake","topics":"events","order":"block","former_name":null},"seen_ms":1799508283535}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','the IDs of ticks are derived from: "01a2fb0c-b829-7293-be30-1b13ff420295"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this outbox belongs to the environment "production"',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"crm","number":1,"id":"a488d3703a57c544fa3c30a7b15b407fd702bc499fe7cbfa9a932eb375172586"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"hooks","number":1,"id":"82e88efe377c0a15c559dea67f9a96d2b650659fb81f03b9294e1e97d7875167"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"lake","number":1,"id":"774590668bd932bb786994b839ad91c37742775c82a57bd6249745f1da37da3d"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"ledger","number":1,"id":"3defb6777e9dacea1ee541c510ea0b938edbf627ea8f19e17b727acd465627b7"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"orders","number":1,"id":"7731273326070cc90bbfb83165b0a03f398649b939a89b359b53d8add9f9b040"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('','this plugin version has delivered: {"plugin":"ticks","number":1,"id":"56e9cc5220b1b58a600c535e4ff731d4bc3f36457dcbcf864c599e7fce6639b9"}',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fb0d-aa8e-7124-baa8-113fa297579a',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fb0d-aa8e-7124-baa8-113fa297579a cancelled series',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fb0d-b74a-7f9a-8708-08e3f156de51 deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('orders','01a2fb0d-b8bc-7e9b-a276-ec3115a044fd deleted',NULL);
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('reports','','2027-01-09 15:25:06.206026');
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
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fb0c96ff70a9b32e460a675817ef','acme',1,'http://receiver.invalid/acme','[\"invoices\"]','{\"x-plan\":\"[secret]\"}','',NULL,'2027-01-10 15:23:56.778000','enabled',NULL,NULL,'2027-01-09 15:25:04.512749','responded with 500: status 500 for webhook-retrying',1,'2027-01-09 15:23:56.048697','2027-01-09 15:23:56.787887',NULL,NULL,'Nep2S0vCJKwtccSp4UpVmSqCZqgJXPQuNE/Sd/am0pRU+f/GUWyXGQh5MAPIJcHKHpK7PeO81BNaMDJdRhp+socwOkfA64uPVJokRa1TnwAK/IKTU8yGgmm2B8OxVpqgyRiABMkjeZQFfyvB7jFfJO5npq4yJiDeUkytuKrGF8pCyxoBRgeFZuXYv9bIQGVMR2CScpXUVh9ZAshzwwUPqqvQBIobVtWyWfAAPregbE22z85gvG4HvhEWIasmQkD6zujXg32P+fwyLGGgtX7X88ulT13JpCZs3QdFopm5R0dJbBsSYecC8zhojwBqGTcFcjSYwRlH/eZsi08X1yYSEUcbff83MwVna6rLiG0jxeJqNqKTLtgs6g2jFC4Lw+MNLWA8aE1b9scvhioPUAUG','fe7cf0cba09f',1);
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fb0c981870038573d3c7f167c7e4','globex',1,'http://receiver.invalid/globex','[\"*\"]','{}','',NULL,NULL,'disabled','2027-01-09 15:23:57.000580','unpaid',NULL,NULL,2,'2027-01-09 15:23:56.330672','2027-01-09 15:23:57.000580',NULL,NULL,'4EkZK0CbfNVeEO8R4JNan0skRVFtR8olICP5Su7APJHNvXrheH3hdpYZFUwDFSxTb2U1lHcEItIthWCk0t8rnjgJB8pMAQJE6ngKX/4/bakaiLCce2T8UU0vrgOh+rlCog4nXydp228fKK0Fv4IdyEW1hp2PHChk4eWLE+IKaXiIhg2sKGn72k335fVqubxvsnQ8m2Lc4BO+WPT1iti87eSidQAda4ZQ5rUR+ro44JIf/kRtfi18ZCncqs4jB77uhfYcTenAFAeBnXYWIWUOvkzFeUAWcj9fYrFlpaDrQd3FQALeO8aPKjNNIIe8wrTfyJXkE2aXFQ==','fe7cf0cba09f',1);
INSERT INTO `outbox_endpoints` (`id`, `tenant`, `slot`, `url`, `topics`, `headers`, `secret`, `previous_secret`, `previous_secret_expires_at`, `state`, `disabled_at`, `disabled_reason`, `failing_since`, `last_error`, `revision`, `created_at`, `updated_at`, `config`, `notified_failing_since`, `sealed`, `sealed_key`, `is_sealed`) VALUES ('ep_01a2fb0c9908720890ba8af87856ea3e','initech',1,'http://receiver.invalid/initech','[\"*\"]','{}','',NULL,NULL,'enabled',NULL,NULL,NULL,NULL,2,'2027-01-09 15:23:56.592503','2027-01-09 15:23:57.269136','{\"filter\":{\"payload.name\": \"webhook-in-flight\"},\"format\":\"payload\"}',NULL,'QaVm4Kw9Yccdcvb25oBE5+o+D70vNrDwQmV9vBdi4k1bogiMn8uA1brpgX4NPZvI0avfbFXK6vwlwbfgzEOZaNkxWk3KDZcOhxX2DBHJ8J5YgYqFtWa1+onTQW4RAu3sM/F4UB16ug3rg1kf+igG7TOUU5toRWtDWHbVzUKS+YcZrxJ1RgHFls+hfj+fMAWRUIrn8tWaNL/sXEfKL1IIcGkKlUff8WptuMxBlpw5DcYQPTR1nXK2bbrMEjn0S3/2Bm1n2hR6SwmK8KAIWvkym/seSw3m/2/PeRt0YZVeD09UBnhoZrskXnqE/9fl6azBgMpc2eLyRCDl','fe7cf0cba09f',1);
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
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-9696-76ac-81b1-86cac441fa4b','2027-01-09 15:23:55.928435','operator@laptop','command','stamp','environment \"production\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-96ff-70a9-b32e-460ba9999d4d','2027-01-09 15:23:56.076461','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fb0c96ff70a9b32e460a675817ef\" of tenant \"acme\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-9818-7003-8573-d3c8cc6242d5','2027-01-09 15:23:56.345519','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fb0c981870038573d3c7f167c7e4\" of tenant \"globex\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-9908-7208-90ba-8af9a2e67231','2027-01-09 15:23:56.626741','operator@laptop','command','add-endpoint','endpoint \"ep_01a2fb0c9908720890ba8af87856ea3e\" of tenant \"initech\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-99e3-76f0-a1ed-55be212f8c07','2027-01-09 15:23:56.788091','operator@laptop','command','rotate-endpoint','endpoint \"ep_01a2fb0c96ff70a9b32e460a675817ef\" of tenant \"acme\": grace period of 86400 s',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-9aaf-7313-b920-e475da20d1c0','2027-01-09 15:23:57.000937','operator@laptop','command','disable-endpoint','endpoint \"ep_01a2fb0c981870038573d3c7f167c7e4\" of tenant \"globex\": \"unpaid\"',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0c-9baf-774b-a1c1-3b7c62764883','2027-01-09 15:23:57.269508','operator@laptop','command','update-endpoint','endpoint \"ep_01a2fb0c9908720890ba8af87856ea3e\" of tenant \"initech\": config',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0d-a766-7433-bef3-9e0fe0b5549f','2027-01-09 15:25:05.775339','operator@laptop','command','discard','01a2fb0d-945b-774c-8b87-e796e1ad6e80',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2fb0d-a916-738b-8682-7638ebfd9785','2027-01-09 15:25:06.200003','operator@laptop','command','pause','topic \"reports\"',1);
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
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('hooks/@endpoints','ep_01a2fb0c9908720890ba8af87856ea3e',0x01A2FB0DAD0E78FEAE2EA5F35709D0E3,'[\"01A2FB0DAD0E78FEAE2EA5F35709D0E3\"]','2027-01-09 15:25:07.245000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('lake/events','ordered',0x01A2FB0D99C979FFB2471CC5187009AF,'[]','2027-01-09 15:25:02.441000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger',0x5A6FC3AB,0x01A2FB0D95CB7B83ABF24530A2A6A456,'[]','2027-01-09 15:25:01.382000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','in-flight',0x01A2FB0DA9DC79869E67D0DB355252EC,'[]','2027-01-09 15:25:06.601000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','retrying',0x01A2FB0D968977E68957432CC3C93F7D,'[]','2027-01-09 15:25:01.498000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','run',0x01A2FB0DB1097B1AA5DAA63334819406,'[\"01A2FB0DB1117B568245CF426C79664F\",\"01A2FB0DB1117F85A4A27D2F03532208\",\"01A2FB0DB1127144B3EBD74AE951E013\",\"01A2FB0DB11272628B2E9A17AC55F18E\"]','2027-01-09 15:25:08.558000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('quotas','throttled',NULL,'[]','2027-01-09 15:26:01.998000',5,'retry-after',1);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_limits` (
  `name` varbinary(255) NOT NULL,
  `revision` bigint(20) NOT NULL,
  `relay_shares` mediumblob NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_limits` (`name`, `revision`, `relay_shares`) VALUES ('bank',12,'{"last_start_us":1799508307127853,"handed_over_us":0,"relays":[{"relay":13320202804004529330,"slots":1,"wanted_slots":1,"wants_starts":false,"served_us":1799508307127853,"plugins":[],"renewed_us":1799508308875726,"expires_us":1799508318875726}]}');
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
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cancelled',NULL,NULL,'2027-01-09 15:25:09.941930','2027-01-09 15:25:09.941930',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('orders','cart-1',0x01A2FB0DB90B77E5AFA58878AA1DD77F,NULL,'2027-01-09 15:25:10.204310','2027-01-09 15:25:10.204310',0);
INSERT INTO `outbox_replacements` (`topic`, `replace_key`, `message_id`, `spared_id`, `first_at`, `due_at`, `is_forced`) VALUES ('reports','report-1',0x01A2FB0DB9557613B238F080D25C571C,NULL,'2027-01-09 15:25:10.356681','2027-01-09 15:25:10.356681',0);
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
INSERT INTO `outbox_schedules` (`name`, `timetable`, `since_ms`, `last_tick_ms`) VALUES ('ticks','* * * * * (UTC)',1799508244553,1799508300000);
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
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'crm/events','',0,0,1799508303110);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'events','',0,0,1799508302685);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'hooks/invoices','',0,0,1799508303230);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'invoices','',0,0,1799508302907);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'lake/events','',0,0,1799508302881);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'orders','',0,0,1799508301012);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,0,'ticks','',0,0,1799508300373);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'ledger','01a2fb0d-95cb-7b83-abf2-4530a2a6a456',0,0,1799508301519);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'ledger','01a2fb0d-9689-77e6-8957-432cc3c93f7d',0,0,1799508301652);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'orders','01a2fb0d-941a-7f32-8a5d-033db3875696',0,0,1799508301214);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'orders','01a2fb0d-9429-72a8-9f22-e495d250b538',0,0,1799508301147);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'orders','01a2fb0d-945b-774c-8b87-e796e1ad6e80',0,0,1799508301250);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'orders','01a2fb0d-94e6-7c72-91da-6281dd1788f8',0,0,1799508301250);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'quotas','01a2fb0d-96fc-72f1-84c2-d00450624b13',0,0,1799508302006);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (0,1,'verbs','01a2fb0d-9985-7c2b-9a40-1a5ce60f7952',0,0,1799508302509);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'crm/events','',2,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'crm/events','410 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'crm/events','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'events','routed',4,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'hooks/invoices','routed',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'invoices','routed',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'lake/events','',2,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'lake/events','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'ledger','410 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'ledger','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'orders','',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'orders','410 from receiver.invalid',0,2,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'orders','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'orders','expired: expired before it could be delivered',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'quotas','429 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'ticks','',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29991805,'verbs','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'crm/events','',2,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'crm/events','410 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'crm/events','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'events','routed',4,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'hooks/invoices','routed',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'invoices','routed',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'lake/events','',2,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'lake/events','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'ledger','410 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'ledger','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'orders','',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'orders','410 from receiver.invalid',0,2,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'orders','500 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'orders','expired: expired before it could be delivered',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'quotas','429 from receiver.invalid',0,1,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'ticks','',1,0,0);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999726,'verbs','500 from receiver.invalid',0,1,0);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_versions` (
  `version` int(11) NOT NULL,
  `works_with` int(11) NOT NULL,
  `applied_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-45,0,'2027-01-09 15:23:55.697693');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-44,0,'2027-01-09 15:23:55.691228');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-43,0,'2027-01-09 15:23:55.683789');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-42,0,'2027-01-09 15:23:55.753311');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-41,0,'2027-01-09 15:23:55.739779');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-40,0,'2027-01-09 15:23:55.728951');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-39,0,'2027-01-09 15:23:55.724346');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-38,0,'2027-01-09 15:23:55.710855');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-35,0,'2027-01-09 15:23:55.648767');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-34,0,'2027-01-09 15:23:55.657643');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-33,0,'2027-01-09 15:23:55.640429');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-32,0,'2027-01-09 15:23:54.846230');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-29,0,'2027-01-09 15:23:55.613218');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-19,0,'2027-01-09 15:23:55.672895');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-18,0,'2027-01-09 15:23:55.626225');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (9,9,'2027-01-09 15:23:54.846297');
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
