//! The queries behind the metrics of an instance.

/// Lists the name and the value of each status variable.
pub const STATUS: &str = "SHOW GLOBAL STATUS";
/// Lists the name and the value of each system variable.
pub const VARIABLES: &str = "SHOW GLOBAL VARIABLES";
/// Lists the state of each replication channel.
pub const CHANNELS: &str = "SHOW REPLICA STATUS";

/// Queries for InnoDB's compression counters, each with its name in the metrics and its number of label columns. In a
/// row, the labels come first, and the other columns are the counters.
pub const COMPRESSION: [(&str, usize, &str); 2] = [
    (
        "innodb_cmp",
        1,
        "SELECT page_size AS page_size, compress_ops AS compress_ops, compress_ops_ok AS compress_ops_ok, compress_time AS compress_time_seconds, \
         uncompress_ops AS uncompress_ops, uncompress_time AS uncompress_time_seconds FROM information_schema.INNODB_CMP",
    ),
    (
        "innodb_cmpmem",
        2,
        "SELECT buffer_pool_instance AS buffer_pool, page_size AS page_size, pages_used AS pages_used, pages_free AS pages_free, relocation_ops AS relocation_ops, \
         relocation_time / 1000 AS relocation_time_seconds FROM information_schema.INNODB_CMPMEM",
    ),
];
