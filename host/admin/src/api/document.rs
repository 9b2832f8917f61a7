//! The parts of the OpenAPI document that belong to no single handler: the title, the security
//! schemes, the error responses, and the parameters for filters and outboxes.

use serde::Serialize;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, OpenApi, Paths, Ref, RefOr, Required, ResponseBuilder};
use utoipa::{IntoParams, PartialSchema as _, ToSchema};

use crate::operations::filter::FILTERS;
use crate::operations::selected::is_zero;

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "outboxd admin API",
        description = "Inspect an outbox, redrive, replay, retry, discard or pause its messages, and manage its endpoints. Times are milliseconds since the epoch.",
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0"),
    ),
    components(schemas(Error)),
    security(("bearer" = []), ("basic" = []), ()),
)]
struct BaseDocument;

/// Returns the document without any paths.
pub fn base() -> OpenApi {
    let mut document = <BaseDocument as utoipa::OpenApi>::openapi();
    let components = document.components.get_or_insert_default();
    for (name, scheme, description) in [
        ("bearer", HttpAuthScheme::Bearer, "The admin token, which `outboxd ui --token` prints."),
        (
            "basic",
            HttpAuthScheme::Basic,
            "The admin token as the password. The user name is written to the audit log.",
        ),
    ] {
        let mut http = Http::new(scheme);
        http.description = Some(description.into());
        components.add_security_scheme(name, SecurityScheme::Http(http));
    }
    document
}

/// A failed request.
#[derive(Serialize, ToSchema)]
pub struct Error {
    /// What failed, and what to do about it.
    pub error: String,
    /// The number of messages that were changed before the error. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub changed: u64,
}

pub const JSON: &str = "application/json";
const TEXT: &str = "text/plain";

/// An error that every operation can return: status, name, media types and description.
pub type SharedError = (&'static str, &'static str, &'static [&'static str], &'static str);

pub const ERRORS: [SharedError; 10] = [
    ("400", "BadRequest", &[JSON], "A parameter or the body is invalid or not supported."),
    ("401", "Unauthorized", &[TEXT], "The token is missing or wrong."),
    (
        "403",
        "Forbidden",
        &[JSON, TEXT],
        "The token is read-only, or the request's `Host` or `Origin` is not allowed.",
    ),
    ("404", "NotFound", &[JSON], "The message, the endpoint or the action does not exist."),
    ("408", "RequestTimeout", &[TEXT], "The body arrived too slowly."),
    ("409", "Conflict", &[JSON], "The request seems to repeat a rotation or a skip."),
    ("413", "ContentTooLarge", &[TEXT], "The body is too large."),
    ("429", "TooManyRequests", &[TEXT], "Too many wrong tokens came from this address."),
    ("500", "DatabaseError", &[JSON], "The database rejected a statement."),
    (
        "503",
        "Unavailable",
        &[JSON, TEXT],
        "The database is unavailable, or the relay is still starting.",
    ),
];

/// Adds the shared error responses to every operation.
pub fn with_errors(mut document: OpenApi, errors: &[SharedError]) -> OpenApi {
    for &(status, name, media_types, description) in errors {
        let mut response = ResponseBuilder::new().description(description);
        for media_type in media_types {
            let schema = if *media_type == JSON {
                Ref::from_schema_name("Error").into()
            } else {
                String::schema()
            };
            response = response.content(*media_type, Content::new(Some(schema)));
        }
        document
            .components
            .get_or_insert_default()
            .responses
            .insert(name.into(), RefOr::T(response.build()));
        for operation in document
            .paths
            .paths
            .values_mut()
            .flat_map(|item| [&mut item.get, &mut item.post])
            .flatten()
        {
            operation
                .responses
                .responses
                .insert(status.into(), RefOr::Ref(Ref::from_response_name(name)));
        }
    }
    document
}

/// The response header with the number of outboxes that are missing from the body.
pub const UNAVAILABLE_HEADER: &str = "outboxd-unavailable";

/// The schemas that get an `outbox` field when a response covers several outboxes.
const SCHEMAS_WITH_OUTBOX: [&str; 6] = [
    "TopicStats",
    "MessageSummary",
    "KeySummary",
    "Intervention",
    "FailedAttempt",
    "ScheduleStatus",
];

/// Adds the `outbox` parameter and fields, which only a relay with `[outboxes]` has.
pub fn with_outboxes(mut document: OpenApi) -> OpenApi {
    let description = format!(
        "Only for a relay with `[outboxes]`: the name of an outbox, or of an entry that discovers some. Changes require the name \
         of an outbox. Without it, lists cover all outboxes, and the header `{UNAVAILABLE_HEADER}` counts those that did not respond."
    );
    let parameter = ParameterBuilder::new()
        .name("outbox")
        .parameter_in(ParameterIn::Query)
        .required(Required::False);
    let parameter = parameter.description(Some(description)).schema(Some(String::schema())).build();
    for operation in
        document.paths.paths.values_mut().flat_map(|item| [&mut item.get, &mut item.post]).flatten()
    {
        operation.parameters.get_or_insert_default().push(RefOr::T(parameter.clone()));
    }
    let field = ObjectBuilder::new()
        .schema_type(Type::String)
        .description(Some("Present if the request covers several outboxes."))
        .build();
    for name in SCHEMAS_WITH_OUTBOX {
        if let Some(RefOr::T(Schema::Object(object))) =
            document.components.get_or_insert_default().schemas.get_mut(name)
        {
            object.properties.insert("outbox".into(), RefOr::T(Schema::Object(field.clone())));
        }
    }
    document
}

/// The names of the query parameters that the operations of `paths` document.
pub fn query_parameters(paths: &Paths) -> Vec<String> {
    let operations = paths.paths.values().flat_map(|item| [&item.get, &item.post]).flatten();
    let parameters = operations.flat_map(|operation| operation.parameters.iter().flatten());
    let names = parameters.filter_map(|parameter| match parameter {
        RefOr::T(Parameter { name, parameter_in: ParameterIn::Query, .. }) => Some(name.clone()),
        _ => None,
    });
    names.collect()
}

/// The filters on messages as query parameters.
pub struct Filters;

impl IntoParams for Filters {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let to_parameter = |(name, is_repeatable, description): (&str, bool, &str)| {
            let schema = if is_repeatable { Vec::<String>::schema() } else { String::schema() };
            let parameter = ParameterBuilder::new()
                .name(name)
                .parameter_in(ParameterIn::Query)
                .required(Required::False);
            parameter.description(Some(description)).schema(Some(schema)).build()
        };
        FILTERS.into_iter().map(to_parameter).collect()
    }
}
