-- Written by 7db7fb2. Don't edit this file: see ../README.md.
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
INSERT INTO `outbox_versions` (`version`, `works_with`, `applied_at`) VALUES (5,5,'2027-01-08 12:27:37.963949');
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION' */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
CREATE PROCEDURE `outbox_publish`(new_topic longtext character set utf8mb4, new_payload longtext character set utf8mb4)
    MODIFIES SQL DATA
    SQL SECURITY INVOKER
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
begin
    declare message_id binary(16) default unhex(concat(
        lpad(hex(timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 + floor(rand())), 12, '0'),
        '7', lpad(hex(microsecond(utc_timestamp(6)) % 1000 * 4 + floor(rand() * 4)), 3, '0'),
        hex(8 + floor(rand() * 4)), left(sha2(concat(uuid(), rand()), 256), 15)
    ));
    declare known_id binary(16);
    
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
        select max(first.id) into known_id
        from `outbox` as first force index (dedup)
        where first.dedup_key = cast(new_dedup_key as binary) and first.topic = cast(new_topic as binary);
    end if;
    if known_id is null then
        insert into `outbox` (id, topic, payload, `key`, headers, dedup_key, available_at, expires_at)
        values (
            message_id, new_topic, new_payload, new_key, coalesce(new_headers, '{}'), new_dedup_key,
            utc_timestamp(6) + interval coalesce(delay_ms, 0) * 1000 microsecond,
            utc_timestamp(6) + interval expires_ms * 1000 microsecond
        );
    else
        set message_id = known_id;
    end if;
    set @outbox_id = lower(insert(insert(insert(insert(hex(message_id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-'));
end
;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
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
