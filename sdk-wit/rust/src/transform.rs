//! The [`Transform`] trait and its export macro.

use serde::de::DeserializeOwned;

use crate::{Description, Event, Failure, Output, Problem, Wishes};

/// A plugin that turns each event into zero or more outputs.
///
/// Export it with [`transform!`](crate::transform!), and test it with
/// [`TransformHarness`](crate::testing::TransformHarness).
pub trait Transform: Sized + 'static {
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

    /// Returns the outputs that replace the event. An empty list drops the event.
    ///
    /// # Errors
    /// A [`Failure`] affects only this event. A panic aborts the whole batch, which the broker then
    /// splits to find the event that caused it.
    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure>;
}

/// Exports a [`Transform`](trait@crate::Transform) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! transform {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::transform::Guest for Component {
                fn describe() -> $crate::Description {
                    <$plugin as $crate::Transform>::describe()
                }

                fn configure(setup: $crate::export::Setup) -> Result<$crate::Wishes, Vec<$crate::Problem>> {
                    let configure = <$plugin as $crate::Transform>::configure;
                    INSTANCE.with(|instance| instance.configure(&setup, configure, <$plugin as $crate::Transform>::wishes))
                }

                fn transform(batch: Vec<$crate::export::Event>) -> Vec<Result<Vec<$crate::Output>, $crate::Failure>> {
                    INSTANCE.with(|instance| instance.run(&batch, <$plugin as $crate::Transform>::transform))
                }
            }

            $crate::bindings::transform::export_transform!(Component with_types_in $crate::bindings::transform);
        };
    };
}
