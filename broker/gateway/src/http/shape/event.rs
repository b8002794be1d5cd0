//! The schema of a CloudEvent in its JSON form.

use utoipa::openapi::schema::{
    AdditionalProperties, KnownFormat, ObjectBuilder, SchemaFormat, SchemaType, Type,
};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

const TEXT: &[Type] = &[Type::String];
/// CloudEvents lets an attribute be a string, an integer or a boolean. Binary mode has strings.
const SCALAR: &[Type] = &[Type::String, Type::Integer, Type::Boolean];

/// The extension attributes that the broker reads.
#[rustfmt::skip]
const EXTENSIONS: [(&str, &[Type], &str); 9] = [
    ("partitionkey", SCALAR, "Groups events in FIFO and fair queues, and in canaries."),
    ("routingkey", SCALAR, "Dot-separated words, for `keys` filters."),
    ("tags", SCALAR, "Comma-separated words, for `tags` filters."),
    ("deliverat", TEXT, "The earliest delivery time (RFC 3339)."),
    ("expirytime", TEXT, "When queues drop the event, if it has not been received (RFC 3339)."),
    ("priority", &[Type::Integer, Type::String], "0 to 31, for priority queues."),
    ("deduplicationid", SCALAR, "Identifies duplicates; 1 to 128 bytes."),
    ("traceparent", TEXT, "W3C Trace Context."),
    ("tracestate", TEXT, "W3C Trace Context."),
];

/// Stands for a CloudEvent 1.0 in the OpenAPI document. No value of this type is ever created.
pub struct CloudEvent;

impl PartialSchema for CloudEvent {
    fn schema() -> RefOr<Schema> {
        let text = || {
            ObjectBuilder::new()
                .schema_type(Type::String)
                .min_length(Some(1))
        };
        let time = SchemaFormat::KnownFormat(KnownFormat::DateTime);
        let version = text().enum_values(Some(["1.0"]));
        let base64 = ObjectBuilder::new()
            .schema_type(Type::String)
            .content_encoding("base64");

        let mut event = ObjectBuilder::new();
        for (name, types, about) in EXTENSIONS {
            let types = SchemaType::from_iter(types.iter().cloned());
            let extension = ObjectBuilder::new().schema_type(types);
            event = event.property(name, extension.description(Some(about)));
        }

        event
            .description(Some(
                "A CloudEvent 1.0. It may have further extension attributes.",
            ))
            .additional_properties(Some(AdditionalProperties::FreeForm(true)))
            .property("specversion", version)
            .property("id", text())
            .property("source", text())
            .property("type", text())
            .property("subject", text())
            .property("time", text().format(Some(time)))
            .property("datacontenttype", text())
            .property("dataschema", text())
            .property(
                "data",
                ObjectBuilder::new().schema_type(SchemaType::AnyValue),
            )
            .property("data_base64", base64)
            .required("specversion")
            .required("id")
            .required("source")
            .required("type")
            .into()
    }
}

impl ToSchema for CloudEvent {}
