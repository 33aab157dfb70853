//! Re-exports the function that reads the target server and task from a `MysqlOperation`.

pub use crate::controllers::failover::operations::wanted;
