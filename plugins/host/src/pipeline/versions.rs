//! [`Versions`]: a value for each version of a deployment.

/// A value for the current version and one for the new version.
#[derive(Clone, Copy)]
pub(crate) struct Versions<T> {
    pub(crate) present: T,
    pub(crate) new: T,
}
