CREATE DATABASE baton;
USE baton;
CREATE TABLE `canary` (
  `id` tinyint(3) unsigned NOT NULL,
  `beat` bigint(20) unsigned NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8;
INSERT INTO `canary` VALUES (1,8);
CREATE TABLE `epoch` (
  `epoch` bigint(20) unsigned NOT NULL,
  `server_uuid` varchar(64) NOT NULL,
  `old_primary` varchar(300) NOT NULL,
  `written_at` datetime NOT NULL,
  PRIMARY KEY (`epoch`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8;
INSERT INTO `epoch` VALUES (1,'43e39a2c-0130-11f2-a50b-b66351550955','127.0.0.1:3301','2026-12-26 13:29:03');
