//! The entry point of libFuzzer. It is built outside Cargo because the package forbids unsafe code.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "only the core must not read the environment")]

static TARGET: std::sync::LazyLock<fn(&[u8])> =
    std::sync::LazyLock::new(|| fuzz::find(&std::env::var("BATON_FUZZ").unwrap_or_default()).expect("unknown target"));

/// # Safety
/// `data` points to `len` bytes.
#[unsafe(export_name = "LLVMFuzzerTestOneInput")]
pub unsafe extern "C" fn test_one_input(data: *const u8, len: usize) -> i32 {
    TARGET(unsafe { std::slice::from_raw_parts(data, len) });
    0
}
