//! The [`Filter`] trait and its export macro.

use serde::de::DeserializeOwned;

use crate::{Description, Event, Failure, Problem, Wishes};

/// A plugin that decides whether each event is delivered.
///
/// Export it with [`filter!`](crate::filter!), and test it with
/// [`FilterHarness`](crate::testing::FilterHarness).
pub trait Filter: Sized + 'static {
    /// The plugin's configuration, deserialized from the subscription's JSON. Add
    /// `#[serde(deny_unknown_fields)]`, so that a misspelled field is reported instead of ignored.
    type Config: DeserializeOwned;

    /// Returns the plugin's metadata. The broker calls this once, on upload, in a separate
    /// instance.
    fn describe() -> Description;

    /// Creates the plugin from its configuration. `destinations` lists the subscription's
    /// destinations; a single unnamed one is called `default`. Check the names in the configuration
    /// with [`Problem::unless_declared`].
    ///
    /// # Errors
    /// All problems with the configuration. The broker rejects the subscription and reports them.
    fn configure(config: Self::Config, destinations: &[String]) -> Result<Self, Vec<Problem>>;

    /// Returns the parts of each event that the plugin reads. Called once, after `configure`.
    /// Request only what you need, since these parts are copied for every event.
    fn wishes(&self) -> Wishes;

    /// Returns whether to deliver the event to all of the subscription's destinations.
    ///
    /// # Errors
    /// A [`Failure`] affects only this event. A panic aborts the whole batch, which the broker then
    /// splits to find the event that caused it.
    fn matches(&self, event: &Event<'_>) -> Result<bool, Failure>;
}

/// Exports a [`Filter`](trait@crate::Filter) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! filter {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::filter::Guest for Component {
                fn describe() -> $crate::Description {
                    <$plugin as $crate::Filter>::describe()
                }

                fn configure(setup: $crate::export::Setup) -> Result<$crate::Wishes, Vec<$crate::Problem>> {
                    let configure = <$plugin as $crate::Filter>::configure;
                    INSTANCE.with(|instance| instance.configure(&setup, configure, <$plugin as $crate::Filter>::wishes))
                }

                fn matches(batch: Vec<$crate::export::Event>) -> Vec<Result<bool, $crate::Failure>> {
                    INSTANCE.with(|instance| instance.run(&batch, <$plugin as $crate::Filter>::matches))
                }
            }

            $crate::bindings::filter::export_filter!(Component with_types_in $crate::bindings::filter);
        };
    };
}
