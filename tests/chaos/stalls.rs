//! Detects when the test machine or its disk stalls. Leases can expire then although no relay did
//! anything wrong, so a stall is logged as a fault.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use crate::faults::{FaultKind, FaultLog};

const CHECK_EVERY: Duration = Duration::from_millis(100);
/// A check that takes this long counts as a stall. Leases last 2 s, and a relay settles within half
/// a second of a response.
const STALL_MIN: Duration = Duration::from_millis(400);

/// Starts a thread that times a sleep and a write to the disk of `folder`, again and again. It ends
/// when the fault log is dropped.
pub fn watch(folder: &Path, faults: &Arc<FaultLog>) {
    let mut file = File::create(folder.join("standstill")).expect("a file");
    let faults = Arc::downgrade(faults);
    thread::spawn(move || {
        while let Some(faults) = faults.upgrade() {
            let from = SystemTime::now();
            thread::sleep(CHECK_EVERY);
            // Errors are ignored, since tests fill disks too.
            let _ = file.write_all(b".").and_then(|()| file.sync_data());
            if from.elapsed().is_ok_and(|took| took >= STALL_MIN) {
                faults.record(FaultKind::MachineStalled, None, from);
            }
        }
    });
}
