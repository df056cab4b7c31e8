//! Tests the audit log with killed processes, damaged files and full disks, and checks its export
//! with a second verifier in Python.

mod damage;
mod export;
#[cfg(target_os = "linux")]
mod faults;
mod fixture;
mod kill;
mod store;
