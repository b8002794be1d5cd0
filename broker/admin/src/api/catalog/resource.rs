//! The list, get, put and delete handlers of all named resources, and their routes.

use std::future::{Future, ready};
use std::sync::Arc;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::{self, Page};
use millrace_gateway::http::query::{COUNTED_PAGE, PAGE, Param, Query};
use millrace_gateway::http::route::{self, READ_ERRORS, Route};
use millrace_gateway::http::{etag, json};
use millrace_gateway::problem::Failure;
use millrace_model::Name;
use millrace_service::{NamedResource, Precondition, Ranking, Span};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api::catalog::usage::Counters;
use crate::api::catalog::view::{Kind, View};
use crate::api::reply::{Reply, no_content, ok};

/// Error statuses of a read of the catalog.
pub(crate) const READ: &[u16] = &[400, 404, 429, 500, 503];
/// Error statuses of a change of the catalog.
pub(crate) const CHANGE: &[u16] = &[
    400, 404, 408, 409, 412, 413, 415, 422, 429, 500, 503, 504, 507,
];
/// Error statuses of a deletion.
pub(crate) const DELETE: &[u16] = &[400, 404, 409, 412, 429, 500, 503, 504, 507];

/// How a named resource appears in the HTTP API. Only [`Self::COLLECTION`] has no default.
pub(crate) trait Endpoint:
    NamedResource<Config: Kind + Serialize + DeserializeOwned>
{
    /// The path segment after `/v1`, such as `queues`.
    const COLLECTION: &'static str;
    /// A name that is not allowed, because another route has its path.
    const RESERVED: Option<&'static str> = None;
    /// Whether a `PUT` needs a body, because some settings have no default.
    const BODY_REQUIRED: bool = false;
    /// The query parameters of the list, if it has more than the usual ones.
    const LIST_PARAMS: Option<&'static [Param]> = None;
    const GET_PARAMS: &'static [Param] = &[];
    const DELETE_PARAMS: &'static [Param] = &[];

    /// Reads the configuration in the body of a `PUT`.
    fn read_config(
        call: &mut Call,
        name: &Name,
    ) -> impl Future<Output = Result<Self::Config, Failure>> + Send {
        read_config(call, name)
    }

    /// The resource as a response shows it.
    fn view<'a>(&'a self, _call: &'a Call) -> impl Future<Output = View<'a, Self::Config>> + Send {
        ready(View::new(self.name(), self.settings()))
    }

    /// The resources of a list.
    fn listed(
        call: &Call,
        query: &Query,
    ) -> impl Future<Output = Result<Vec<Arc<Self>>, Failure>> + Send {
        by_name(call, query)
    }

    /// The counters of listed resources, for `?usage=true`.
    fn count(
        _call: &Call,
        _span: Span<'_>,
        _listed: &[Arc<Self>],
    ) -> impl Future<Output = Result<Vec<Option<Counters>>, Failure>> + Send {
        ready(Ok(Vec::new()))
    }

    /// The response to a `GET`.
    fn show(&self, call: &Call, _query: &Query) -> impl Future<Output = Reply> + Send {
        show(self, call)
    }

    /// Performs a `DELETE`.
    fn remove(
        call: &Call,
        _query: &Query,
        name: Name,
        precondition: &Precondition,
    ) -> impl Future<Output = Result<(), Failure>> + Send {
        let catalog = call.service().catalog();
        async move {
            Ok(catalog
                .delete::<Self>(call.principal, name, precondition)
                .await?)
        }
    }
}

/// The four routes of a resource. For teams their ids are `list_teams`, `get_team`, `put_team` and
/// `delete_team`.
pub(crate) fn routes<R: Endpoint>() -> Vec<Route> {
    // The route table is built once, and lives as long as the process.
    let leak = |text: String| -> &'static str { text.leak() };
    let id = |verb: &str, noun: &str| leak(format!("{verb}_{noun}"));
    let list_path = leak(format!("/v1/{}", R::COLLECTION));
    let item_path = leak(format!("{list_path}/{{{}}}", R::KIND));

    let is_counted = <R::Config as Kind>::counters().is_some();
    let mut get_route = route::get(item_path, id("get", R::KIND), get::<R>);
    // The time of the next run changes while the version does not.
    get_route.has_version = !<R::Config as Kind>::TIMED;

    vec![
        route::get(list_path, id("list", R::COLLECTION), list::<R>)
            .query(R::LIST_PARAMS.unwrap_or(if is_counted { COUNTED_PAGE } else { PAGE }))
            .returns::<Page<View<'_, R::Config>>>(200)
            .errors(READ),
        get_route
            .query(R::GET_PARAMS)
            .returns::<View<'_, R::Config>>(200)
            .errors(if is_counted { READ_ERRORS } else { READ }),
        route::put(item_path, id("put", R::KIND), put::<R>)
            .versioned()
            .takes::<R::Config>(R::BODY_REQUIRED)
            .returns::<View<'_, R::Config>>(200)
            .returns::<View<'_, R::Config>>(201)
            .errors(CHANGE),
        route::delete(item_path, id("delete", R::KIND), delete::<R>)
            .versioned()
            .query(R::DELETE_PARAMS)
            .returns_nothing(204)
            .errors(DELETE),
    ]
}

async fn list<R: Endpoint>(call: Call) -> Reply {
    let query = call.query()?;
    let resources = R::listed(&call, &query).await?;
    let span = query.span();

    // The list may have one resource more than the page, which needs no counters.
    let mut counters = Vec::new();
    if query.flag("usage") {
        let on_page = &resources[..resources.len().min(span.limit as usize)];
        counters = R::count(&call, span, on_page).await?;
    }

    let mut counters = counters.into_iter();
    let mut views = Vec::with_capacity(resources.len());
    for resource in &resources {
        let view = resource.view(&call).await;
        views.push(view.counted(counters.next().flatten()));
    }

    // A name can continue only a list that is sorted by name.
    let mut page = page::by_name(&views, span.limit, |view| view.name, |view| view);
    if query.get("sort").is_some_and(|order| order != "name") {
        page.next = None;
    }
    Ok(ok(&page))
}

/// The resources of a list in the order of their names.
pub(super) async fn by_name<R: Endpoint>(
    call: &Call,
    query: &Query,
) -> Result<Vec<Arc<R>>, Failure> {
    let catalog = call.service().catalog();
    Ok(catalog.list::<R>(call.principal, query.span()).await?)
}

/// The search and order that a list asks for, if any.
pub(super) fn ranking(query: &Query) -> Option<Ranking<'_>> {
    let contains = query.get("contains").unwrap_or("");
    let sort = query.get("sort").filter(|order| *order != "name");
    (sort.is_some() || !contains.is_empty()).then_some(Ranking { contains, sort })
}

async fn get<R: Endpoint>(call: Call) -> Reply {
    let query = call.query()?;
    let catalog = call.service().catalog();
    let resource = catalog
        .get::<R>(call.principal, call.param(R::KIND))
        .await?;
    resource.show(&call, &query).await
}

async fn show<R: Endpoint>(resource: &R, call: &Call) -> Reply {
    resource.view(call).await.conditional_response(call)
}

async fn put<R: Endpoint>(mut call: Call) -> Reply {
    super::project::enter(&mut call)?;
    let name = match R::RESERVED {
        Some(reserved) => call.name_other_than(R::KIND, reserved)?,
        None => call.name(R::KIND)?,
    };
    let config = R::read_config(&mut call, &name).await?;
    let precondition = etag::precondition(&call.head.headers)?;

    let catalog = call.service().catalog();
    let put = catalog.put::<R>(call.principal, name, config, &precondition);
    let put = put.await?;
    let view = put.thing.view(&call).await;
    Ok(view.response(json::put_status(put.is_new)))
}

async fn delete<R: Endpoint>(call: Call) -> Reply {
    let query = call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    R::remove(&call, &query, call.name(R::KIND)?, &precondition).await?;
    Ok(no_content())
}

/// Reads a configuration, and ignores the read-only fields that a `GET` adds to it.
pub(crate) async fn read_config<C: Kind + DeserializeOwned>(
    call: &mut Call,
    name: &Name,
) -> Result<C, Failure> {
    json::config(call, name, &C::read_only()).await
}
