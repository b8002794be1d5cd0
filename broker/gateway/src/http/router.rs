//! Finds the route of a request by method and path.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use millrace_service::{Permit, Principal};

use crate::http::body::{Body, PendingBody};
use crate::http::call::Call;
use crate::http::params::Params;
use crate::http::route::Route;
use crate::http::shape::BodyKind;
use crate::http::state::GatewayState;
use crate::problem::Failure;
use crate::response::Response;

/// The `Allow` header for `OPTIONS *`.
static ALL_METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE, OPTIONS");

/// The result of routing a request.
pub enum RouteMatch {
    /// The route, and its path parameters.
    Route(&'static Route, Params),
    /// No route has the path.
    NoPath,
    /// The path exists, but not with this method. Holds the `Allow` header.
    NoMethod(&'static HeaderValue),
    /// An `OPTIONS` request for an existing path.
    Options {
        /// The `Allow` header.
        allow: &'static HeaderValue,
        /// Whether the path publishes or sends events.
        takes_events: bool,
    },
    /// A path parameter is not valid percent-encoded UTF-8.
    InvalidUtf8,
}

/// The routes of one path.
struct Methods {
    routes: Vec<&'static Route>,
    allow: HeaderValue,
}

/// A route table, indexed by path.
pub struct Router {
    routes: &'static [Route],
    paths: matchit::Router<Methods>,
}

impl Router {
    /// Indexes `routes`. Panics if a path is malformed or conflicts with another.
    pub fn new(routes: &'static [Route]) -> Self {
        let mut by_path = BTreeMap::<&str, Vec<&'static Route>>::new();
        for route in routes {
            by_path.entry(route.path).or_default().push(route);
        }
        let mut paths = matchit::Router::new();
        for (path, routes) in by_path {
            let allow = allow(&routes);
            let inserted = paths.insert(path, Methods { routes, allow });
            inserted.expect("the table has well-formed paths");
        }
        Self { routes, paths }
    }

    /// The method and path of each route, in table order.
    pub(crate) fn labels(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.routes
            .iter()
            .map(|route| (route.method.as_str(), route.path))
    }

    /// Finds the route of a request. `HEAD` is routed as `GET`, and hyper omits the body.
    pub fn find(&'static self, method: &Method, path: &str) -> RouteMatch {
        let Ok(matched) = self.paths.at(path) else {
            return match (method, path) {
                (&Method::OPTIONS, "*") => RouteMatch::Options {
                    allow: &ALL_METHODS,
                    takes_events: false,
                },
                _ => RouteMatch::NoPath,
            };
        };

        if *method == Method::OPTIONS {
            let mut routes = matched.value.routes.iter();
            let takes_events = routes.any(|route| matches!(route.body_kind, BodyKind::Events));
            let allow = &matched.value.allow;
            return RouteMatch::Options {
                allow,
                takes_events,
            };
        }

        let method = match *method {
            Method::HEAD => &Method::GET,
            _ => method,
        };
        let routes = &matched.value.routes;
        match routes.iter().find(|route| route.method == *method) {
            None => RouteMatch::NoMethod(&matched.value.allow),
            Some(route) => match Params::read(path, &matched.params) {
                Some(params) => RouteMatch::Route(route, params),
                None => RouteMatch::InvalidUtf8,
            },
        }
    }

    /// Passes an in-process request to its handler, if `is_allowed` accepts the route. The caller
    /// vouches for `principal`.
    ///
    /// # Errors
    /// 404 `not_found`, or the error of the handler.
    pub async fn dispatch(
        &'static self,
        gateway: &GatewayState,
        principal: Principal,
        request: Request<Bytes>,
        is_allowed: fn(&Route) -> bool,
    ) -> Result<Response, Failure> {
        let (head, body) = request.into_parts();
        let (route, params) = match self.find(&head.method, head.uri.path()) {
            RouteMatch::Route(route, params) if is_allowed(route) => (route, params),
            _ => {
                let detail = "no configuration route has this method and path: check the name";
                return Err(Failure::new("not_found", detail));
            }
        };

        let pending_body = PendingBody::new(Body::default(), &head.headers);
        pending_body.refill(body);
        let mut call = Call {
            gateway: gateway.clone(),
            service: gateway.service().clone(),
            principal,
            query_params: &route.query,
            head,
            params,
            pending_body,
            exchange: Arc::default(),
            permit: Permit::default(),
        };
        call.enter_account()?;
        route.handle(call).await
    }
}

fn allow(routes: &[&Route]) -> HeaderValue {
    let mut methods: Vec<_> = routes.iter().map(|route| route.method.as_str()).collect();
    if methods.contains(&"GET") {
        methods.push("HEAD");
    }
    methods.push("OPTIONS");
    HeaderValue::try_from(methods.join(", ")).expect("methods are visible ASCII")
}
