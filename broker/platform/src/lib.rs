//! The system calls that only Linux has, and their alternatives for development on macOS. Both
//! modules have the same functions.
//!
//! Syncs are not here: those of the standard library reach the disk on both systems.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
mod usage;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
pub use usage::Usage;

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn this_process_is_described() {
        assert!(usage(std::process::id()).unwrap().resident_bytes > 100_000);
        assert!(open_files().unwrap() >= 3);
        assert!(own_executable().unwrap().is_file());
        assert!(!host_name().unwrap().is_empty());
    }

    #[test]
    fn a_blocked_accept_returns_when_it_is_interrupted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        std::thread::scope(|scope| {
            let acceptor = scope.spawn(|| drop(listener.accept()));
            interrupt_accept(&listener).unwrap();
            assert!(acceptor.join().is_ok());
        });
    }
}
