-- The platform database of runbook.yaml.
CREATE TABLE clusters (name VARCHAR(52) PRIMARY KEY, business_line VARCHAR(63), automatic BOOL NOT NULL, locked_by VARCHAR(64));
CREATE TABLE servers (name VARCHAR(52), host VARCHAR(64), port INT, PRIMARY KEY (host, port));
CREATE TABLE domains (name VARCHAR(52), domain VARCHAR(190) PRIMARY KEY);
CREATE TABLE jobs (id VARCHAR(63) PRIMARY KEY, name VARCHAR(52), phase VARCHAR(16), old_primary VARCHAR(262), new_primary VARCHAR(262),
  message TEXT, log MEDIUMTEXT, ended TIMESTAMP DEFAULT CURRENT_TIMESTAMP) CHARSET utf8mb4;
