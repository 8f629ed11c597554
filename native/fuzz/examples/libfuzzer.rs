//! libFuzzer on the target that `NOVACRON_FUZZ_TARGET` names. With `NOVACRON_FUZZ_SEEDS` it writes
//! every target's seeds below that folder instead, and prints the targets' names.

#![no_main]

use std::alloc::{GlobalAlloc, Layout, System};
use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, panic, process};

use novacron_fuzz::{TARGETS, Target};

/// More at once is a length that was believed, whether the memory is touched or not.
const ALLOCATION_BYTES_MAX: usize = 256 << 20;

struct Bounded;

// SAFETY: the system's allocator. It aborts because `try_reserve` would hide a null.
unsafe impl GlobalAlloc for Bounded {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.size() > ALLOCATION_BYTES_MAX {
            process::abort();
        }
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if layout.size() > ALLOCATION_BYTES_MAX {
            process::abort();
        }
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Bounded = Bounded;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("NOVACRON_FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("NOVACRON_FUZZ_TARGET names a target")
});

fn prepare() {
    if let Some(corpus) = env::var_os("NOVACRON_FUZZ_SEEDS") {
        for target in TARGETS {
            let folder = Path::new(&corpus).join(target.name);
            fs::create_dir_all(&folder).expect("a folder for seeds");
            for (number, seed) in (target.seeds)().iter().enumerate() {
                fs::write(folder.join(format!("seed-{number}")), seed).expect("room for a seed");
            }
            println!("{}", target.name);
        }
        process::exit(0);
    }
    // A panic of any thread is a crash. But the `raft` crate says by one that a member has lied,
    // and our node catches it; where it does not, the panic reaches libFuzzer all the same.
    let crash = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !panic.location().is_some_and(|place| place.file().contains("/raft-0.")) {
            crash(panic);
        }
    }));
}

libfuzzer_sys::fuzz_target!(init: prepare(), |input: &[u8]| {
    (TARGET.run)(input);
});
