//! Tests of the changes to a dump. `tests/instances/loading.rs` loads real ones.

use std::io::{self, Cursor, Write};

use flate2::{Compression, write::GzEncoder};

use super::*;

fn copied(dump: &[u8]) -> (String, io::Result<()>) {
    let (mut rules, mut output) =
        (Rules::new(Kind::Dump, ["baton_admin@%", "app@%"].map(str::to_owned).into()), Vec::new());
    let result =
        source::decompress(Cursor::new(dump.to_vec())).and_then(|it| rewrite::copy(it, &mut output, &mut rules));
    (String::from_utf8(output).unwrap(), result)
}

fn rewritten(dump: &str) -> String {
    let (text, result) = copied(dump.as_bytes());
    result.unwrap();
    assert_eq!(text.matches('\n').count(), dump.matches('\n').count(), "the lines have moved");
    text.trim().to_owned()
}

#[test]
fn statements_that_reach_only_one_server_are_left_out() {
    for statement in [
        "SET @@SESSION.SQL_LOG_BIN= 0;",
        "set session sql_log_bin := OFF;",
        "/*!50606 SET GLOBAL INNODB_STATS_AUTO_RECALC=OFF */;",
        "SET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ 'a:1-2,\nb:1';",
        "CHANGE MASTER TO MASTER_LOG_FILE='binlog.000002', MASTER_LOG_POS=4;",
        "CREATE DATABASE /*!32312 IF NOT EXISTS*/ `mysql` /*!40100 DEFAULT CHARACTER SET utf8mb4 */;",
        "/*!40000 DROP DATABASE IF EXISTS `baton`*/;",
        "USE `mysql`;\nINSERT INTO `user` VALUES (';');",
        "/*!999999\\- enable the sandbox mode */\n/*M!100616 SET NOTE_VERBOSITY=0 */;",
    ] {
        assert_eq!(rewritten(statement), "");
    }
    assert_eq!(rewritten("USE mysql; DROP TABLE db; USE app; DROP TABLE db;"), "USE app;DROP TABLE db;");
    assert!(copied(b"\nSET @a = 1, sql_log_bin = 0;").1.unwrap_err().to_string().contains("line 2"));
}

#[test]
fn data_and_bodies_are_never_changed() {
    for statement in [
        "INSERT INTO t VALUES ('a\\';\nSET sql_log_bin=0;', \"DEFINER=`x`@`y` VIEW\", 'ENGINE=MyISAM -- ;');",
        "SET @MYSQLDUMP_TEMP_LOG_BIN = @@SESSION.SQL_LOG_BIN;",
        "START TRANSACTION;",
        "CREATE TABLE event (view INT, `a;b` TEXT DEFAULT NULL) ENGINE=InnoDB COMMENT='ENGINE=MyISAM';",
        "DELIMITER ;;\nCREATE DEFINER=`app`@`%` PROCEDURE p() BEGIN -- it's\nSET sql_log_bin = 0; /* ;; */ END ;;",
        &format!("INSERT INTO t VALUES ('{}');", "\\';".repeat(1 << 20)),
        "SELECT 1",
    ] {
        assert!(rewritten(statement) == statement, "{:.200}", statement);
    }
}

#[test]
fn definitions_are_adapted_to_the_server() {
    for (dumped, loaded) in [
        (
            "/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`localhost`*/ /*!50003 TRIGGER t",
            "DEFINER=`baton_admin`@`%` */ /*!50003",
        ),
        (
            "CREATE ALGORITHM=MERGE DEFINER=root@localhost SQL SECURITY DEFINER VIEW v",
            "@`%`  SQL SECURITY DEFINER VIEW",
        ),
        ("CREATE OR REPLACE VIEW v AS SELECT 1", "REPLACE DEFINER=`baton_admin`@`%` VIEW"),
        ("/*!50003 SET sql_mode = 'STRICT_TRANS_TABLES,NO_AUTO_CREATE_USER' */", "= 'STRICT_TRANS_TABLES' */"),
        ("CREATE TABLE t (a INT) ENGINE=Aria PAGE_CHECKSUM=1 ROW_FORMAT=FIXED COMMENT='x'", "=InnoDB   COMMENT"),
        ("CREATE TABLE t (a text DEFAULT 'it''s', b char(1) DEFAULT '')", "DEFAULT ('it''s'), b char(1) DEFAULT '')"),
        ("CREATE DATABASE a /*!40100 COLLATE utf8mb4_uca1400_ai_ci */", "COLLATE utf8mb4_0900_ai_ci */"),
    ] {
        assert!(rewritten(dumped).contains(loaded), "{}", rewritten(dumped));
    }
}

#[test]
fn dump_that_is_cut_off_is_an_error_and_its_last_statement_does_not_run() {
    let dump = "-- MySQL dump 10.13\nDO 1;\nINSERT INTO t VALUES (1),(2);\n-- Dump completed on 2027-01-01\n";
    assert!(rewritten(dump).ends_with("(2);"));
    let (text, result) = copied(dump.split(",(2)").next().unwrap().as_bytes());
    assert_eq!(text.trim(), "DO 1;");
    assert!(result.unwrap_err().to_string().contains("cut off at line 3"));
    let (text, result) =
        copied(format!("-- MySQL dump 10.13\nINSERT INTO t VALUES (1){}", ",(1)".repeat(1 << 19)).as_bytes());
    assert!(result.is_err() && text.ends_with("\n("));
}

#[test]
fn compression_is_recognized_by_content() {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(b"DO 1;").unwrap();
    let frame = zstd::encode_all(&b"DO 1;"[..], 1).unwrap();
    let parallel = [&[0x50, 0x2A, 0x4D, 0x18, 4, 0, 0, 0, 0, 0, 0, 0], &frame[..]].concat();
    let archive = zstd::encode_all(&[&[0; 257][..], b"ustar"].concat()[..], 1).unwrap();
    assert!(copied(&archive).1.unwrap_err().to_string().contains("format tar"));
    for compressed in [gzip.finish().unwrap(), frame, parallel] {
        assert_eq!(copied(&compressed).0, "DO 1;");
        assert!(copied(&compressed[..compressed.len() - 2]).1.is_err());
    }
    for (start, advice) in [(&b"BZh9"[..], "bzip2 -dc"), (b"\xFF\xFE-\0", "iconv"), (b"", "empty")] {
        assert!(copied(start).1.unwrap_err().to_string().contains(advice));
    }
}

fn script(kind: Kind, text: &str) -> String {
    let mut output = Vec::new();
    copy(text.as_bytes(), &mut output, &mut Rules::with_administrator(kind)).unwrap();
    String::from_utf8(output).unwrap()
}

#[test]
fn other_scripts_keep_every_byte_but_their_definers() {
    let kept = "\u{feff}-- a\r\n USE mysql ; /* b\n*/ SET sql_log_bin = 0, GLOBAL x = 1;;\nSELECT 'a\\'; # c\n ; '\\G\n\
        ALTER PROCEDURE p COMMENT 'x';";
    for kept in [
        kept,
        "ALTER FUNCTION f COMMENT 'x'; CREATE FUNCTION f RETURNS STRING SONAME 'f.so'",
        "delimiter  //\nCREATE DEFINER = CURRENT_USER PROCEDURE p() BEGIN DO 1; END //\n",
        "CREATE DEFINER = later@'%' VIEW v AS SELECT 1; CREATE TABLE t (a INT) ENGINE=MyISAM;",
    ] {
        assert_eq!(script(Kind::Other, kept), kept);
    }
    let owned = "CREATE DEFINER=`baton_admin`@`%` VIEW v AS SELECT 1;";
    assert_eq!(script(Kind::Other, "CREATE VIEW v AS SELECT 1;"), owned);
    assert_eq!(
        script(Kind::Setup, "USE mysql; CREATE TABLE t (a INT) ENGINE=MyISAM"),
        "USE mysql; CREATE TABLE t (a INT) ENGINE=InnoDB"
    );
}

#[test]
fn line_of_a_pipe_is_passed_on_before_the_next_arrives() {
    let ((input, mut sender), (mut receiver, output)) = (io::pipe().unwrap(), io::pipe().unwrap());
    let copying = std::thread::spawn(move || copy(input, output, &mut Rules::with_administrator(Kind::Other)));
    sender.write_all(b"DO 1;\n").unwrap();
    let mut line = [0; 6];
    io::Read::read_exact(&mut receiver, &mut line).unwrap();
    drop(sender);
    assert!(copying.join().unwrap().is_ok() && line == *b"DO 1;\n");
}

#[test]
fn administrator_has_the_name_that_the_resource_defines() {
    assert_eq!(rules::ADMINISTRATOR, baton_api::v1alpha1::mysql_cluster::instances::names::ADMINISTRATOR);
}
