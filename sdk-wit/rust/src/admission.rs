//! The [`Admission`] trait and its export macro.

use serde::de::DeserializeOwned;

use crate::{Change, Description, Event, Problem, Refusal, Wishes};

/// A plugin that accepts, changes or refuses each event before its topic stores it.
///
/// Export it with [`admission!`](crate::admission!), and test it with
/// [`AdmissionHarness`](crate::testing::AdmissionHarness).
pub trait Admission: Sized + 'static {
    /// The plugin's configuration, deserialized from the topic's JSON. Add
    /// `#[serde(deny_unknown_fields)]`, so that a misspelled field is reported instead of ignored.
    type Config: DeserializeOwned;

    /// Returns the plugin's metadata. The broker calls this once, on upload, in a separate
    /// instance.
    fn describe() -> Description;

    /// Creates the plugin from its configuration.
    ///
    /// # Errors
    /// All problems with the configuration. The broker rejects the topic and reports them.
    fn configure(config: Self::Config) -> Result<Self, Vec<Problem>>;

    /// Returns the parts of each event that the plugin reads. Called once, after `configure`.
    /// Request only what you need, since these parts are copied for every event.
    fn wishes(&self) -> Wishes;

    /// Returns the edits to make before the event is stored, or `None` to accept it unchanged.
    ///
    /// # Errors
    /// A [`Refusal`] is returned to the publisher, and affects only this event. A panic also keeps
    /// the event out of the topic, but gives the publisher no useful reason.
    fn admit(&self, event: &Event<'_>) -> Result<Option<Change>, Refusal>;
}

/// Exports an [`Admission`](trait@crate::Admission) as the crate's plugin. Use it once per crate.
#[macro_export]
macro_rules! admission {
    ($plugin:ty) => {
        const _: () = {
            struct Component;

            ::std::thread_local! {
                static INSTANCE: $crate::export::Instance<$plugin> = const { $crate::export::Instance::new() };
            }

            impl $crate::bindings::admission::Guest for Component {
                fn describe() -> $crate::Description {
                    <$plugin as $crate::Admission>::describe()
                }

                fn configure(setup: $crate::export::Setup) -> Result<$crate::Wishes, Vec<$crate::Problem>> {
                    let configure = |config, _: &[String]| <$plugin as $crate::Admission>::configure(config);
                    INSTANCE.with(|instance| instance.configure(&setup, configure, <$plugin as $crate::Admission>::wishes))
                }

                fn admit(batch: Vec<$crate::export::Event>) -> Vec<Result<Option<$crate::Change>, $crate::Refusal>> {
                    INSTANCE.with(|instance| instance.run(&batch, <$plugin as $crate::Admission>::admit))
                }
            }

            $crate::bindings::admission::export_admission!(Component with_types_in $crate::bindings::admission);
        };
    };
}
