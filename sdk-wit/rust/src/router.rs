//! The [`Router`] trait and its export macro.

use serde::de::DeserializeOwned;

use crate::{Description, Event, Failure, Problem, Wishes};

/// A plugin that chooses the destinations of each event, without changing the event.
///
/// Export it with [`router!`](crate::router!), and test it with
/// [`RouterHarness`](crate::testing::RouterHarness).
pub trait Router: Sized + 'static {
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

    /// Returns the event's destinations, which the subscription must declare. An empty list drops
    /// the event.
    ///
    /// # Errors
    /// A [`Failure`] affects only this event. A panic aborts the whole batch, which the broker then
    /// splits to find the event that caused it.
    fn route(&self, event: &Event<'_>) -> Result<Vec<String>, Failure>;
}

/// Exports a [`Router`](trait@crate::Router) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! router {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::router::Guest for Component {
                fn describe() -> $crate::Description {
                    <$plugin as $crate::Router>::describe()
                }

                fn configure(setup: $crate::export::Setup) -> Result<$crate::Wishes, Vec<$crate::Problem>> {
                    let configure = <$plugin as $crate::Router>::configure;
                    INSTANCE.with(|instance| instance.configure(&setup, configure, <$plugin as $crate::Router>::wishes))
                }

                fn route(batch: Vec<$crate::export::Event>) -> Vec<Result<Vec<String>, $crate::Failure>> {
                    INSTANCE.with(|instance| instance.run(&batch, <$plugin as $crate::Router>::route))
                }
            }

            $crate::bindings::router::export_router!(Component with_types_in $crate::bindings::router);
        };
    };
}
