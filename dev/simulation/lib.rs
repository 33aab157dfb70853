//! The part of the operator that is simulated, from its own sources.

#[allow(dead_code, reason = "the adapters that use these items are not part of this package")]
#[path = "../../src"]
mod rooms {
    pub mod core;
    pub mod engine;

    pub mod testing {
        pub mod snapshot;
    }
}

pub use rooms::{core, engine, testing};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
