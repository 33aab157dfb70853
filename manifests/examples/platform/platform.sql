-- The platform's inventory of MySQL servers, its job table, and the procedures that Baton's hooks call.

CREATE TABLE servers (
  cluster VARCHAR(63) NOT NULL,
  ip VARCHAR(64) NOT NULL,
  port INT NOT NULL,
  domain VARCHAR(253) NOT NULL,
  business_line VARCHAR(64) NOT NULL,
  promotion VARCHAR(16) NOT NULL DEFAULT 'Neutral',
  backups BOOL NOT NULL DEFAULT FALSE,
  PRIMARY KEY (ip, port)
);

INSERT INTO servers VALUES
  ('shop', '192.0.2.11', 3306, 'shop.db.example', 'Retail', 'Neutral', FALSE),
  ('shop', '192.0.2.12', 3306, 'shop.db.example', 'Retail', 'Neutral', TRUE),
  ('shop', '192.0.2.13', 3306, 'shop.db.example', 'Retail', 'MustNot', FALSE);

CREATE TABLE maintenance (cluster VARCHAR(63) PRIMARY KEY, who VARCHAR(64) NOT NULL);

-- status: 0 pending (planned by a user), 3 running, 1 succeeded, 2 failed.
-- log: the Kubernetes object that records the change; read it with `kubectl get LOG -o yaml`.
CREATE TABLE jobs (
  id INT AUTO_INCREMENT PRIMARY KEY,
  cluster VARCHAR(63) NOT NULL,
  domain VARCHAR(253),
  status TINYINT NOT NULL,
  mode VARCHAR(64),
  reason VARCHAR(1024),
  requested_by VARCHAR(256),
  old_primary VARCHAR(262),
  new_primary VARCHAR(262),
  log VARCHAR(300),
  details MEDIUMTEXT,
  begun DATETIME,
  ended DATETIME
);

DELIMITER //

-- Marks a job as running and sets @job to its id. Uses the running job of the same Kubernetes object, or else a pending job,
-- or else inserts one. A request that is refused while another change is running therefore gets its own row.
CREATE PROCEDURE job_runs(cluster_name VARCHAR(63), analysis VARCHAR(64), reason_text VARCHAR(1024), old VARCHAR(262), new VARCHAR(262),
                          requester VARCHAR(256), switchover VARCHAR(253), record VARCHAR(253))
BEGIN
  DECLARE log_ref VARCHAR(300);
  SET log_ref = IF(switchover = '', CONCAT('mysqlfailover/', record), CONCAT('mysqlswitchover/', switchover));
  SET @job = (SELECT id FROM jobs WHERE cluster = cluster_name AND (status = 0 OR status = 3 AND log = log_ref)
                ORDER BY status DESC, id LIMIT 1);
  IF @job IS NULL THEN
    INSERT INTO jobs (cluster, status) VALUES (cluster_name, 0);
    SET @job = LAST_INSERT_ID();
  END IF;
  UPDATE jobs SET status = 3, mode = analysis, reason = reason_text, requested_by = requester, old_primary = old, new_primary = new,
      domain = (SELECT MAX(servers.domain) FROM servers WHERE servers.cluster = cluster_name), log = log_ref,
      begun = IFNULL(begun, NOW())
    WHERE id = @job;
END //

-- Runs before a switchover. Signals an error to refuse it.
CREATE PROCEDURE change_begins(cluster_name VARCHAR(63), analysis VARCHAR(64), reason_text VARCHAR(1024), old VARCHAR(262), new VARCHAR(262),
                               requester VARCHAR(256), switchover VARCHAR(253), record VARCHAR(253))
BEGIN
  DECLARE refusal VARCHAR(128);
  SELECT LEFT(CONCAT(cluster_name, ' is under maintenance by ', who), 128) INTO refusal FROM maintenance WHERE cluster = cluster_name;
  IF NOT EXISTS (SELECT * FROM servers WHERE cluster = cluster_name AND CONCAT(ip, ':', port) = old) THEN
    SET refusal = LEFT(CONCAT('the inventory does not list ', old, ' in cluster ', cluster_name), 128);
  END IF;
  IF refusal IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = refusal;
  END IF;
  CALL job_runs(cluster_name, analysis, reason_text, old, new, requester, switchover, record);
END //

-- Runs when a failover starts. The failover does not wait for this call, so change_ends may have written the row already.
-- The named lock serializes the two procedures.
CREATE PROCEDURE failover_begins(cluster_name VARCHAR(63), analysis VARCHAR(64), reason_text VARCHAR(1024), old VARCHAR(262), record VARCHAR(253))
BEGIN
  DO GET_LOCK(cluster_name, 10);
  IF NOT EXISTS (SELECT * FROM jobs WHERE cluster = cluster_name AND log = CONCAT('mysqlfailover/', record)) THEN
    CALL job_runs(cluster_name, analysis, reason_text, old, '', '', '', record);
  END IF;
  DO RELEASE_LOCK(cluster_name);
END //

-- Runs after a switchover or failover, and stores the result. If the new primary was the backup server, moves backups to
-- another server, and to the old primary only if there is no other.
CREATE PROCEDURE change_ends(cluster_name VARCHAR(63), analysis VARCHAR(64), reason_text VARCHAR(1024), old VARCHAR(262), new VARCHAR(262),
                             requester VARCHAR(256), switchover VARCHAR(253), record VARCHAR(253),
                             phase VARCHAR(16), message VARCHAR(4096), steps MEDIUMTEXT)
BEGIN
  DO GET_LOCK(cluster_name, 10);
  CALL job_runs(cluster_name, analysis, reason_text, old, new, requester, switchover, record);
  UPDATE jobs SET status = IF(phase = 'Succeeded', 1, 2), details = CONCAT_WS('\n', NULLIF(message, ''), steps), ended = NOW()
    WHERE id = @job;
  DO RELEASE_LOCK(cluster_name);
  IF EXISTS (SELECT * FROM servers WHERE cluster = cluster_name AND backups AND CONCAT(ip, ':', port) = new) THEN
    UPDATE servers SET backups = FALSE WHERE cluster = cluster_name;
    UPDATE servers SET backups = TRUE WHERE cluster = cluster_name AND CONCAT(ip, ':', port) <> new
      ORDER BY CONCAT(ip, ':', port) = old, ip, port LIMIT 1;
  END IF;
END //

DELIMITER ;
