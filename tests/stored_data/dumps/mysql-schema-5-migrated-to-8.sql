-- Written by 7db7fb2, and migrated by d80ab875 without --enable-features. Don't edit this file: see ../README.md.
-- sent /crm copy-dead 01a2f545-224e-7213-85b4-bd863d8f99d4
-- sent /crm copy-in-flight 01a2f545-27a3-7be5-ab40-6ae41090bf92
-- sent /crm copy-ordered-1 01a2f545-224e-7f4b-b7bd-3a62a2182bb5
-- sent /crm copy-ordered-2 01a2f545-233a-75d6-911d-ecda4a7dade9
-- sent /crm copy-retrying 01a2f545-2229-7449-906a-4ab5fe9b9ee8
-- sent /lake copy-dead 01a2f545-224e-7c06-9e7b-59a38215e6ef
-- sent /lake copy-in-flight 01a2f545-27a4-7566-be8d-0d4763714e86
-- sent /lake copy-ordered-1 01a2f545-224f-7256-8b2d-13e7b5a4a9df
-- sent /lake copy-retrying 01a2f545-2229-7baa-b965-cd89dea43697
-- sent /ledger blocked-1 01a2f544-e7de-7ca4-820f-8fbd79c296cd
-- sent /ledger in-flight-1 01a2f545-25eb-78c8-ad0c-93fc0baddb60
-- sent /ledger retrying-1 01a2f544-e84e-75b9-b70e-bebb384abba7
-- sent /orders dead 01a2f544-e76f-72dc-b153-50f7d0ceda9c
-- sent /orders delivered 01a2f544-e70a-7a9b-801a-4af71ee30de4
-- sent /orders discarded 01a2f544-e76f-7d8b-9ec8-2879b921e256
-- sent /orders in-flight 01a2f545-2547-7822-a83c-086bffdbd778
-- sent /orders retrying 01a2f544-e76b-73ed-be5c-8a19c6b69afb
-- sent /quotas throttled-1 01a2f544-e8a6-7a79-a674-f93e3cf8cb6b
-- sent /steps/1 checkpoint 01a2f544-e9d0-710a-9e39-b48d7becf6e1
-- sent /steps/2 checkpoint 01a2f544-e9d0-710a-9e39-b48d7becf6e1-s1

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
) ENGINE=InnoDB AUTO_INCREMENT=40 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E70A7A9B801A4AF71EE30DE4,'orders',NULL,'{\"name\": \"delivered\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}','order-1','delivered',1,'2027-01-08 12:28:08.293346',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.243112','2027-01-08 12:27:58.484763',NULL,'[{\"attempt\": 1, \"took_ms\": 103, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for delivered\", \"digest\": \"40ba9eb9b4257b83f65a14602a39efb0e5056aa583abbb40a459af6624b35026\", \"at_ms\": 1799411278484}]',NULL,1,'delivered','2027-01-08 12:27:58.484763');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E76B73EDBE5C8A19C6B69AFB,'orders',NULL,'{\"name\": \"retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',1,'2027-01-08 12:28:58.528185',NULL,0,'answered 500: status 500 for retrying','retry',NULL,'2027-01-08 12:27:43.339373',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 99, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for retrying\", \"http_status\": 500, \"response\": \"status 500 for retrying\", \"digest\": \"40ba9eb9b4257b83f65a14602a39efb0e5056aa583abbb40a459af6624b35026\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411278528}]',NULL,2,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E76F72DCB15350F7D0CEDA9C,'orders',NULL,'{\"name\": \"dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:28:08.293346',NULL,0,'answered 410: status 410 for dead','cancelled',NULL,'2027-01-08 12:27:43.343443',NULL,'2027-01-08 12:27:58.528185','[{\"attempt\": 1, \"took_ms\": 103, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for dead\", \"http_status\": 410, \"response\": \"status 410 for dead\", \"digest\": \"40ba9eb9b4257b83f65a14602a39efb0e5056aa583abbb40a459af6624b35026\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411278528}]',NULL,3,'dead','2027-01-08 12:27:58.528185');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E76F7D8B9EC82879B921E256,'orders',NULL,'{\"name\": \"discarded\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'dead',1,'2027-01-08 12:28:08.293346',NULL,0,'discarded by a person','discarded',NULL,'2027-01-08 12:27:43.343920',NULL,'2027-01-08 12:27:59.041280','[{\"attempt\": 1, \"took_ms\": 134, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for discarded\", \"http_status\": 410, \"response\": \"status 410 for discarded\", \"digest\": \"40ba9eb9b4257b83f65a14602a39efb0e5056aa583abbb40a459af6624b35026\", \"request\": \"POST http://receiver.invalid/orders\", \"at_ms\": 1799411278542}]',NULL,4,'dead','2027-01-08 12:27:59.041280');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E7A077C9B0DC1EA755089D39,'orders',NULL,'{\"name\": \"expired\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-08 12:28:08.293346',NULL,0,'expired before it could be delivered','expired','2027-01-08 12:27:43.492624','2027-01-08 12:27:43.392624',NULL,'2027-01-08 12:27:58.394546','[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"dead\", \"reason\": \"expired\", \"error\": \"expired before it could be delivered\", \"at_ms\": 1799411278394}]',NULL,5,'dead','2027-01-08 12:27:58.394546');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E7DE7CA4820F8FBD79C296CD,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'dead',1,'2027-01-08 12:28:08.348216',NULL,0,'answered 410: status 410 for blocked-1','cancelled',NULL,'2027-01-08 12:27:43.454927',NULL,'2027-01-08 12:27:58.634387','[{\"attempt\": 1, \"took_ms\": 252, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for blocked-1\", \"http_status\": 410, \"response\": \"status 410 for blocked-1\", \"digest\": \"d20a12ae30b98a3ae7e3120a1e6ea9e0cc0381950738567e24eb97c39ca15920\", \"request\": \"POST http://receiver.invalid/ledger\", \"at_ms\": 1799411278634}]',NULL,6,'dead','2027-01-08 12:27:58.634387');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E7E1779EB46BD99539FF1A3B,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:27:43.457566',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.457566',NULL,NULL,'[]',NULL,7,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E7E17CDB9DB5E398BEB1AA02,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:27:43.457867',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.457867',NULL,NULL,'[]',NULL,8,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E84E75B9B70EBEBB384ABBA7,'ledger','retrying','{\"name\": \"retrying-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:28:58.484763',NULL,0,'answered 500: status 500 for retrying-1','retry',NULL,'2027-01-08 12:27:43.566582',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 85, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for retrying-1\", \"http_status\": 500, \"response\": \"status 500 for retrying-1\", \"digest\": \"d20a12ae30b98a3ae7e3120a1e6ea9e0cc0381950738567e24eb97c39ca15920\", \"request\": \"POST http://receiver.invalid/ledger\", \"at_ms\": 1799411278484}]',NULL,9,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E84E7F8FA6C43593892835EC,'ledger','retrying','{\"name\": \"retrying-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:27:43.567028',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.567028',NULL,NULL,'[]',NULL,10,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E8A67A79A674F93E3CF8CB6B,'quotas','throttled','{\"name\": \"throttled-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',1,'2027-01-08 12:28:58.528185',NULL,0,'answered 429: status 429 for throttled-1','retry',NULL,'2027-01-08 12:27:43.654855',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 91, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 429: status 429 for throttled-1\", \"http_status\": 429, \"response\": \"status 429 for throttled-1\", \"digest\": \"cd5d3f68b6833e53ce84f29da0962420a104ae976936d39a428d0aab656df3ba\", \"request\": \"POST http://receiver.invalid/quotas\", \"at_ms\": 1799411278528}]',NULL,11,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E8FA74869CC2B8FF6966C790,'events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:08.293346',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.738535','2027-01-08 12:27:58.377964',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411278377}]',NULL,12,'delivered','2027-01-08 12:27:58.377964');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E905703EB321E1C48ECCA46A,'events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:08.293346',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.749164','2027-01-08 12:27:58.455705',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411278455}]',NULL,13,'delivered','2027-01-08 12:27:58.455705');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E9777683B722DA686C8C1911,'events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:08.348216',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.863540','2027-01-08 12:27:58.455705',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411278455}]',NULL,14,'delivered','2027-01-08 12:27:58.455705');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E97A77259D437CD3FFB1D56B,'events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:08.562358',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.866628','2027-01-08 12:27:58.675028',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411278675}]',NULL,15,'delivered','2027-01-08 12:27:58.675028');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F544E9D0710A9E39B48D7BECF6E1,'verbs',NULL,'{\"name\": \"checkpoint\", \"do\": \"steps\", \"url\": \"http://receiver.invalid/steps\", \"topic\": \"receipts\"}','{}',NULL,'pending',1,'2027-01-08 12:28:58.692095',NULL,0,'step 2: Ok(Response { status: 500, headers: [(\"content-length\", \"25\"), (\"connection\", \"close\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })','retry',NULL,'2027-01-08 12:27:43.952184',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 289, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"step 2: Ok(Response { status: 500, headers: [(\\\"content-length\\\", \\\"25\\\"), (\\\"connection\\\", \\\"close\\\")], body: [115, 116, 97, 116, 117, 115, 32, 53, 48, 48, 32, 102, 111, 114, 32, 99, 104, 101, 99, 107, 112, 111, 105, 110, 116] })\", \"http_status\": 500, \"response\": \"status 500 for checkpoint\", \"digest\": \"86d1fc9e1c54ad98688088fa2aa9c73191eb1f0e9d5e2a639e0eebaf1122369f\", \"request\": \"POST http://receiver.invalid/steps/2\", \"at_ms\": 1799411278692}]',0x0000000163686172676564,16,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54522297449906A4AB5FE9B9EE8,'crm/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e8fa-7486-9cc2-b8ff6966c790\"}',NULL,'pending',1,'2027-01-08 12:28:58.542874',NULL,0,'answered 500: status 500 for copy-retrying','retry',NULL,'2027-01-08 12:27:43.738535',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 18, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for copy-retrying\", \"http_status\": 500, \"response\": \"status 500 for copy-retrying\", \"digest\": \"eee4ee1e6c1f00c84c33d5eb5fab6ed86e055000c000715d793b083cf8e4695e\", \"request\": \"POST http://receiver.invalid/crm\", \"at_ms\": 1799411278542}]',NULL,17,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54522297BAAB965CD89DEA43697,'lake/events',NULL,'{\"name\": \"copy-retrying\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e8fa-7486-9cc2-b8ff6966c790\"}',NULL,'delivered',1,'2027-01-08 12:28:08.440700',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.738535','2027-01-08 12:27:58.542874',NULL,'[{\"attempt\": 1, \"took_ms\": 25, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-retrying\", \"digest\": \"d3073a51e9645a49654a987a6468872acc76516946a2462103f181e38c3d2b85\", \"at_ms\": 1799411278542}]',NULL,18,'delivered','2027-01-08 12:27:58.542874');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545224E721385B4BD863D8F99D4,'crm/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e905-703e-b321-e1c48ecca46a\"}',NULL,'dead',1,'2027-01-08 12:28:08.562358',NULL,0,'answered 410: status 410 for copy-dead','cancelled',NULL,'2027-01-08 12:27:43.749164',NULL,'2027-01-08 12:27:58.707472','[{\"attempt\": 1, \"took_ms\": 47, \"result\": \"dead\", \"reason\": \"cancelled\", \"error\": \"answered 410: status 410 for copy-dead\", \"http_status\": 410, \"response\": \"status 410 for copy-dead\", \"digest\": \"eee4ee1e6c1f00c84c33d5eb5fab6ed86e055000c000715d793b083cf8e4695e\", \"request\": \"POST http://receiver.invalid/crm\", \"at_ms\": 1799411278707}]',NULL,19,'dead','2027-01-08 12:27:58.707472');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545224E7C069E7B59A38215E6EF,'lake/events',NULL,'{\"name\": \"copy-dead\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e905-703e-b321-e1c48ecca46a\"}',NULL,'delivered',1,'2027-01-08 12:28:08.562358',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.749164','2027-01-08 12:27:58.692095',NULL,'[{\"attempt\": 1, \"took_ms\": 36, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-dead\", \"digest\": \"d3073a51e9645a49654a987a6468872acc76516946a2462103f181e38c3d2b85\", \"at_ms\": 1799411278692}]',NULL,20,'delivered','2027-01-08 12:27:58.692095');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545224E7F4BB7BD3A62A2182BB5,'crm/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e977-7683-b722-da686c8c1911\"}',NULL,'delivered',1,'2027-01-08 12:28:08.562358',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.863540','2027-01-08 12:27:58.707472',NULL,'[{\"attempt\": 1, \"took_ms\": 42, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-1\", \"digest\": \"eee4ee1e6c1f00c84c33d5eb5fab6ed86e055000c000715d793b083cf8e4695e\", \"at_ms\": 1799411278707}]',NULL,21,'delivered','2027-01-08 12:27:58.707472');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545224F72568B2D13E7B5A4A9DF,'lake/events','ordered','{\"name\": \"copy-ordered-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e977-7683-b722-da686c8c1911\"}',NULL,'pending',1,'2027-01-08 12:28:58.692095',NULL,0,'answered 500: status 500 for copy-ordered-1','retry',NULL,'2027-01-08 12:27:43.863540',NULL,NULL,'[{\"attempt\": 1, \"took_ms\": 30, \"result\": \"retry\", \"reason\": \"retry\", \"error\": \"answered 500: status 500 for copy-ordered-1\", \"http_status\": 500, \"response\": \"status 500 for copy-ordered-1\", \"digest\": \"d3073a51e9645a49654a987a6468872acc76516946a2462103f181e38c3d2b85\", \"request\": \"POST http://receiver.invalid/lake\", \"at_ms\": 1799411278692}]',NULL,22,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545233A75D6911DECDA4A7DADE9,'crm/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e97a-7725-9d43-7cd3ffb1d56b\"}',NULL,'delivered',1,'2027-01-08 12:28:08.696826',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.866628','2027-01-08 12:27:58.756654',NULL,'[{\"attempt\": 1, \"took_ms\": 12, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-ordered-2\", \"digest\": \"eee4ee1e6c1f00c84c33d5eb5fab6ed86e055000c000715d793b083cf8e4695e\", \"at_ms\": 1799411278756}]',NULL,23,'delivered','2027-01-08 12:27:58.756654');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545233D728192F5F321C34F8649,'lake/events','ordered','{\"name\": \"copy-ordered-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f544-e97a-7725-9d43-7cd3ffb1d56b\"}',NULL,'held',0,'2027-01-08 12:27:58.653160',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:43.866628',NULL,NULL,'[]',NULL,24,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54525477822A83C086BFFDBD778,'orders',NULL,'{\"name\": \"in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:28:09.826713',0xE6A15C8304C444F9A2669392008A8D30,0,NULL,NULL,NULL,'2027-01-08 12:27:59.175647',NULL,NULL,'[]',NULL,25,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54525EB78C8AD0C93FC0BADDB60,'ledger','in-flight','{\"name\": \"in-flight-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'processing',1,'2027-01-08 12:28:09.826946',0xFA849D5799054047B3403BF3E7132648,0,NULL,NULL,NULL,'2027-01-08 12:27:59.339658',NULL,NULL,'[]',NULL,26,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54525F97CFCB6DA604D331BFD45,'ledger','in-flight','{\"name\": \"in-flight-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'held',0,'2027-01-08 12:27:59.353973',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:59.353973',NULL,NULL,'[]',NULL,27,'held',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54526F578FD8FC80230956062C5,'events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'delivered',1,'2027-01-08 12:28:09.745303',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:59.605696','2027-01-08 12:27:59.780570',NULL,'[{\"attempt\": 1, \"took_ms\": 0, \"result\": \"delivered\", \"at_ms\": 1799411279780}]',NULL,28,'delivered','2027-01-08 12:27:59.780570');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54527A37BE5AB406AE41090BF92,'crm/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-26f5-78fd-8fc8-0230956062c5\"}',NULL,'processing',1,'2027-01-08 12:28:09.805526',0xCD1A9EE9E8274901978D2F8AC2F3CC84,0,NULL,NULL,NULL,'2027-01-08 12:27:59.605696',NULL,NULL,'[]',NULL,29,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54527A47566BE8D0D4763714E86,'lake/events',NULL,'{\"name\": \"copy-in-flight\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"outboxd-original\": \"01a2f545-26f5-78fd-8fc8-0230956062c5\"}',NULL,'delivered',1,'2027-01-08 12:28:09.805526',NULL,0,NULL,NULL,NULL,'2027-01-08 12:27:59.605696','2027-01-08 12:27:59.860048',NULL,'[{\"attempt\": 1, \"took_ms\": 21, \"result\": \"delivered\", \"http_status\": 200, \"response\": \"status 200 for copy-in-flight\", \"digest\": \"d3073a51e9645a49654a987a6468872acc76516946a2462103f181e38c3d2b85\", \"at_ms\": 1799411279860}]',NULL,30,'delivered','2027-01-08 12:27:59.860048');
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545291E790F8B92DC4552763EDB,'orders','customer-7','{\"name\": \"waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{\"region\": \"Zürich\"}',NULL,'pending',0,'2027-01-08 12:28:00.158695',NULL,0,NULL,NULL,'2126-12-15 12:28:00.158695','2027-01-08 12:28:00.158695',NULL,NULL,'[]',NULL,31,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F545294E721DBFBAB01F7BA56D4A,'orders',NULL,'{\"name\": \"delayed\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2126-12-15 12:28:00.206243',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.206243',NULL,NULL,'[]',NULL,32,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F54529F979319C91841997288178,'reports',NULL,'{\"name\": \"paused\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.377698',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.377698',NULL,NULL,'[]',NULL,33,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452A9075B49524EA44336B5CC1,'ledger',0x5A6FC3AB,'{\"name\": \"blocked-4\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.528502',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.528502',NULL,NULL,'[]',NULL,34,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B127F6787F4EC56BD828F7D,'ledger','waiting','{\"name\": \"waiting-1\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.659062',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.659062',NULL,NULL,'[]',NULL,35,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B15776DA6554F37B5D0AA9D,'ledger','waiting','{\"name\": \"waiting-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.661548',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.661548',NULL,NULL,'[]',NULL,36,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B157E80AA5AE2020E23204F,'ledger','waiting','{\"name\": \"waiting-3\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.661969',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.661969',NULL,NULL,'[]',NULL,37,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452B877B0FB766CEE1F7F29545,'quotas','throttled','{\"name\": \"throttled-2\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.775776',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.775776',NULL,NULL,'[]',NULL,38,'live',NULL);
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `headers`, `dedup_key`, `state`, `attempts`, `available_at`, `lease_id`, `lapses`, `last_error`, `reason`, `expires_at`, `created_at`, `delivered_at`, `dead_at`, `history`, `checkpoint`, `seq`, `phase`, `ended_at`) VALUES (0x01A2F5452C1A7EB7886A0B8EEF45C24C,'events',NULL,'{\"name\": \"copy-waiting\",  \"z\": 1.10, \"a\": 12345678901234567890, \"text\": \"Zoë\'s \\\"\\u00e9\\\" 🦀\"}','{}',NULL,'pending',0,'2027-01-08 12:28:00.923663',NULL,0,NULL,NULL,NULL,'2027-01-08 12:28:00.923663',NULL,NULL,'[]',NULL,39,'live',NULL);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_control` (
  `topic` varbinary(1001) NOT NULL,
  `key` varbinary(1001) NOT NULL DEFAULT '',
  `paused_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`key`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_control` (`topic`, `key`, `paused_at`) VALUES ('reports','','2027-01-08 12:27:59.070266');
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
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-24b9-7256-8aaa-98ab449406a5','2027-01-08 12:27:59.035509','operator@laptop','command','discard','01a2f544-e76f-7d8b-9ec8-2879b921e256',1);
INSERT INTO `outbox_interventions` (`id`, `made_at`, `who`, `via`, `action`, `what`, `changed`) VALUES ('01a2f545-24d9-730e-afe5-dac6ec4c15f3','2027-01-08 12:27:59.069137','operator@laptop','command','pause','topic \"reports\"',1);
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
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('lake/events','ordered',0x01A2F545224F72568B2D13E7B5A4A9DF,'[]','2027-01-08 12:27:58.578000',1,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger',0x5A6FC3AB,0x01A2F544E7DE7CA4820F8FBD79C296CD,'[]','2027-01-08 12:27:58.297000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','in-flight',0x01A2F54525EB78C8AD0C93FC0BADDB60,'[]','2027-01-08 12:27:59.523000',0,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('ledger','retrying',0x01A2F544E84E75B9B70EBEBB384ABBA7,'[]','2027-01-08 12:27:58.297000',1,NULL,0);
INSERT INTO `outbox_keys` (`topic`, `key`, `head`, `turns`, `free_at`, `failures`, `cause`, `is_free`) VALUES ('quotas','throttled',NULL,'[]','2027-01-08 12:28:58.508000',5,'retry-after',1);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_limits` (
  `name` varbinary(255) NOT NULL,
  `revision` bigint(20) NOT NULL,
  `relay_shares` mediumblob NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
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
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29990187,'events','',0,0,4459);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29990187,'ledger','',0,0,4743);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29990187,'orders','',0,0,4955);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29990187,'quotas','',0,0,4543);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (60000,29990187,'verbs','',0,0,4245);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999672,'events','',0,0,4459);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999672,'ledger','',0,0,4743);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999672,'orders','',0,0,4955);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999672,'quotas','',0,0,4543);
INSERT INTO `outbox_tallies` (`slot_ms`, `slot`, `topic`, `cause`, `delivered`, `failed`, `waited_ms`) VALUES (1800000,999672,'verbs','',0,0,4245);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_versions` (
  `version` int(11) NOT NULL,
  `works_with` int(11) NOT NULL,
  `applied_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-32,0,'2027-01-08 12:28:02.468021');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-31,0,'2027-01-08 12:28:03.510384');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-30,0,'2027-01-08 12:28:03.453680');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-29,0,'2027-01-08 12:28:03.317908');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-28,0,'2027-01-08 12:28:03.373306');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-26,0,'2027-01-08 12:28:03.579164');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-25,0,'2027-01-08 12:28:03.565270');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-24,0,'2027-01-08 12:28:03.544693');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-23,0,'2027-01-08 12:28:03.522731');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-21,0,'2027-01-08 12:28:03.479466');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-19,0,'2027-01-08 12:28:03.432546');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-18,0,'2027-01-08 12:28:03.347331');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-16,0,'2027-01-08 12:28:03.402769');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (-14,0,'2027-01-08 12:28:03.352852');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (5,5,'2027-01-08 12:27:37.963949');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (6,5,'2027-01-08 12:28:02.442169');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (7,5,'2027-01-08 12:28:02.442031');
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (8,5,'2027-01-08 12:28:02.441825');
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
