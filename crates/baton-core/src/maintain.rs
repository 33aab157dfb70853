//! Work between recoveries: housekeeping, semi-sync membership, repairs, relocations, requested operations and rebuilds.

pub mod housekeeping;
pub mod operation;
pub mod rebuild;
pub mod relocation;
pub mod repair;
pub mod semi_sync;
