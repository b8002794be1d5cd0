//! [`PerVersion`]: a value for each version of a deployment.

/// A value for the current version and one for the new version.
#[derive(Clone, Copy)]
pub(crate) struct PerVersion<T> {
    pub(crate) current: T,
    pub(crate) new: T,
}
