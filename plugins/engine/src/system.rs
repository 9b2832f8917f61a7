//! Clocks, randomness and stderr. Nothing here keeps a seed or a WASI handle, since a snapshot
//! would freeze it.

use std::cell::Cell;
use std::ffi::{c_int, c_void};

use rquickjs::{Object, Result};
use sha2::{Digest as _, Sha256};

use crate::bindings::wasi::cli::{exit, stderr};
use crate::bindings::wasi::clocks::{monotonic_clock, wall_clock};
use crate::bindings::wasi::config::store;
use crate::bindings::wasi::random::random;
use crate::values::{self, Bytes, Text};

/// The host keeps 1 KiB of a line.
const LINE_BYTES_MAX: usize = 1000;

thread_local! {
    /// False while the build initializes the engine, when there is no host to call.
    static IS_CONNECTED: Cell<bool> = const { Cell::new(false) };
    static IS_OUT_OF_CPU: Cell<bool> = const { Cell::new(false) };
}

/// Marks the end of the build's initialization. From now on, there is a host to call.
pub fn connect() {
    IS_CONNECTED.set(true);
}

/// Returns true once, when the call has spent its CPU budget.
pub fn has_just_run_out_of_cpu() -> bool {
    let is_spent = || matches!(store::get("outboxd:cpu-spent"), Ok(Some(_)));
    IS_CONNECTED.get() && is_spent() && !IS_OUT_OF_CPU.replace(true)
}

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "monotonicMs", || monotonic_clock::now() as f64 / 1e6)?;
    values::define(host, "sleep", |ms: f64| {
        monotonic_clock::subscribe_duration((ms * 1e6) as u64).block()
    })?;
    values::define(host, "randomBytes", |count: u32| {
        Bytes(random::get_random_bytes(count.into()))
    })?;
    // 53 random bits, scaled to a number from 0 to below 1.
    values::define(host, "random", || {
        (random::get_random_u64() >> 11) as f64 / (1_u64 << 53) as f64
    })?;
    values::define(host, "exit", |text: Text| -> () { exit(&text.0) })
}

/// Ends the call as a fault. The host makes the last lines of stderr the message's error.
pub fn exit(text: &str) -> ! {
    let stream = stderr::get_stderr();
    for line in text.lines() {
        let line = &line[..line.floor_char_boundary(LINE_BYTES_MAX)];
        stream.blocking_write_and_flush(format!("{line}\n").as_bytes()).ok();
    }
    exit::exit(Err(()));
    unreachable!("the host has ended the call")
}

/// C's `timeval` and `timespec`, which differ in the unit of the fraction.
#[repr(C)]
struct Time {
    seconds: i64,
    fraction: i64,
}

// `build` renames QuickJS's calls of these three C functions.

#[unsafe(no_mangle)]
extern "C" fn engine_gettimeofday(time: &mut Time, _zone: *mut c_void) -> c_int {
    let now = IS_CONNECTED
        .get()
        .then(wall_clock::now)
        .unwrap_or(wall_clock::Datetime { seconds: 0, nanoseconds: 0 });
    *time = Time { seconds: now.seconds.cast_signed(), fraction: (now.nanoseconds / 1000).into() };
    0
}

/// Only QuickJS's own `performance` reads this clock, and the runtime replaces that.
#[unsafe(no_mangle)]
extern "C" fn engine_clock_gettime(_clock: *const c_void, time: &mut Time) -> c_int {
    *time = Time { seconds: 0, fraction: 0 };
    0
}

/// QuickJS seeds its hash functions with this, once. The snapshot is public, so a random seed would
/// protect nothing. The bytes must still look random: the functions multiply by them, and with
/// zeros whole families of keys get the same hash.
#[unsafe(no_mangle)]
unsafe extern "C" fn engine_getentropy(buffer: *mut u8, length: usize) -> c_int {
    for (at, byte) in (0..length).zip((0_u8..).flat_map(|block| Sha256::digest([block]))) {
        // SAFETY: the caller passes a buffer of this length.
        unsafe { buffer.add(at).write(byte) };
    }
    0
}
