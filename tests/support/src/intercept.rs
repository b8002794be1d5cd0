//! Lets the harness act around the requests that clients send to a broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Acts before and after a request.
pub(crate) trait Interceptor: Send {
    /// Returns whether `after` must be called.
    fn before(&mut self, method: &str, path: &str) -> bool;

    /// `refusal` is the body of a response that is not a success. Returns whether to send the
    /// request again.
    fn after(&mut self, path: &str, refusal: Option<&str>) -> bool;
}

type Shared = Arc<Mutex<dyn Interceptor>>;

fn by_url() -> MutexGuard<'static, BTreeMap<String, Shared>> {
    static ALL: Mutex<BTreeMap<String, Shared>> = Mutex::new(BTreeMap::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps an interceptor in place until it is dropped.
#[derive(Debug)]
pub(crate) struct Installed(String);

impl Drop for Installed {
    fn drop(&mut self) {
        by_url().remove(&self.0);
    }
}

pub(crate) fn install(url: &str, interceptor: impl Interceptor + 'static) -> Installed {
    by_url().insert(url.to_owned(), Arc::new(Mutex::new(interceptor)));
    Installed(url.to_owned())
}

/// The interceptor of a broker. It is locked while it acts, so its own requests pass.
pub(crate) fn find(url: &str) -> Option<Shared> {
    by_url().get(url).cloned()
}
