//! Baton's backup repository: physical backups and an archive of binary logs in object storage. This crate knows nothing
//! of Kubernetes and starts no server. `docs/backup-format.md` specifies what it stores.
//!
//! | Modules | Job |
//! | --- | --- |
//! | [`mod@format`], [`protocol`] | The stored manifests, and the messages between the operator and its pods. |
//! | [`catalog`], [`plan`], `cut`, [`retention`] | Pure decisions: what can be restored, how, and what may be deleted. |
//! | [`store`], [`repository`], `blob`, `keys` | Objects, compression, encryption and checksums. |
//! | [`inventory`], [`data`], [`replay`], [`drops`], `prune` | Reading and writing whole backups and archives. |
//! | [`archiver`] | Follows the primary's binary log. |

pub mod archiver;
mod blob;
pub mod catalog;
mod cut;
pub mod data;
pub mod drops;
mod error;
pub mod format;
pub mod inventory;
mod keys;
pub mod plan;
mod progress;
pub mod protocol;
mod prune;
pub mod replay;
pub mod repository;
pub mod retention;
pub mod store;
#[cfg(test)]
mod tests;

pub use error::{Error, Kind, Result};
pub use progress::Progress;
