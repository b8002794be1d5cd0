//! The [`Stateful`] trait and its export macro.

use serde::de::DeserializeOwned;

use crate::{Description, Event, Failure, Output, Problem, Wishes};

/// A transform with persistent [`state`](crate::state) and [`timers`](crate::timers). Its
/// subscription must read the topic's stored events (`run: from_events`), so that each event is
/// handled once and in order.
///
/// Export it with [`stateful!`](crate::stateful!), and test it with
/// [`StatefulHarness`](crate::testing::StatefulHarness).
pub trait Stateful: Sized + 'static {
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
    /// After a [`Failure`] or a panic, the event's changes to the state and the timers are
    /// discarded.
    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure>;
}

/// Exports a [`Stateful`](trait@crate::Stateful) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! stateful {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::stateful::Guest for Component {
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
            }

            $crate::bindings::stateful::export_stateful!(Component with_types_in $crate::bindings::stateful);
        };
    };
}
