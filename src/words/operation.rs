//! Re-exports the function that reads the target server and task from a `MysqlOperation`.

pub use crate::k8s::operations::wanted;
