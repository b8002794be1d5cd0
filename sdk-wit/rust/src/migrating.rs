//! The [`Migrating`] trait and its export macro.

use crate::state::OldEntry;
use crate::{Failure, Stateful};

/// A [`Stateful`](trait@Stateful) plugin that can convert the state of a previous version or
/// configuration. The broker runs the conversion in a deployment with `state: migrate`.
///
/// Export it with [`migrating!`](crate::migrating!) instead of `stateful!`.
pub trait Migrating: Stateful {
    /// Converts one entry of the previous state by writing to the new [`state`](crate::state),
    /// which starts empty. Entries arrive in key order. [`OldEntry::keep`] copies an entry
    /// unchanged.
    ///
    /// # Errors
    /// A [`Failure`] aborts the migration, and the previous version continues with its own state.
    fn migrate(&self, old: &OldEntry) -> Result<(), Failure>;
}

/// Exports a [`Migrating`](trait@crate::Migrating) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! migrating {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::migrating::Guest for Component {
                fn describe() -> $crate::Description {
                    <$plugin as $crate::Stateful>::describe()
                }

                fn configure(setup: $crate::export::Setup) -> Result<$crate::Wishes, Vec<$crate::Problem>> {
                    let configure = <$plugin as $crate::Stateful>::configure;
                    INSTANCE.with(|instance| instance.configure(&setup, configure, <$plugin as $crate::Stateful>::wishes))
                }

                fn handle(event: $crate::export::Event) -> Result<Vec<$crate::Output>, $crate::Failure> {
                    INSTANCE.with(|instance| instance.run_one(&event, <$plugin as $crate::Stateful>::handle))
                }

                fn migrate(old: Vec<$crate::state::OldEntry>) -> Result<(), $crate::Failure> {
                    INSTANCE.with(|instance| instance.migrate(&old, <$plugin as $crate::Migrating>::migrate))
                }
            }

            $crate::bindings::migrating::export_migrating!(Component with_types_in $crate::bindings::migrating);
        };
    };
}
