//! Locking without poison.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// No lock is held while the application's code runs, so poison says nothing about the data.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
