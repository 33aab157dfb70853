//! Baton's backup repository: physical backups and an archive of binary logs in object storage. This crate knows
//! nothing of Kubernetes and starts no server. `docs/backup-format.md` specifies what it stores.
//!
//! | Modules | Job |
//! | --- | --- |
//! | [`mod@format`], [`protocol`] | The stored manifests, and the messages between the operator and its pods. |
//! | [`catalog`], [`plan`], `cut`, [`retention`], `estimate`, `statement` | Pure decisions: what can be restored, how, and what may be deleted. |
//! | [`store`], [`repository`], `blob`, `keys` | Objects, compression, encryption and checksums. |
//! | `head`, `segments`, `findings`, `histories` | The kinds of object, and how each is found. |
//! | [`inventory`], `locate`, [`data`], [`replay`], `search`, [`drops`], `verify`, `prune` | Reading and writing whole backups and archives. |
//! | `standby` | The orders and the signal of a standby, and the reader of its source's archive. |
//! | [`archiver`], `replay_options`, `shutdown` | Follows the primary's binary log, and records how to apply it. |

pub mod archiver;
pub mod assignments;
mod blob;
pub mod catalog;
mod cut;
pub mod data;
pub mod drops;
mod error;
pub mod estimate;
pub mod export;
pub mod files;
pub mod findings;
pub mod format;
pub mod head;
pub mod histories;
pub mod inventory;
mod keys;
pub mod locate;
pub mod plan;
mod progress;
pub mod protocol;
pub mod prune;
pub mod replay;
pub mod replay_options;
pub mod repository;
pub mod retention;
pub mod search;
mod segments;
pub mod shutdown;
pub mod standby;
mod statement;
pub mod store;
#[cfg(test)]
mod tests;
pub mod verify;

pub use error::{Error, Kind, Result};
pub use progress::Progress;
pub use progress::ms_since;
