//! Finds the route of a request by method and path.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use millrace_service::{Permit, Principal};

use crate::http::body::{Body, Unread};
use crate::http::call::Call;
use crate::http::params::Params;
use crate::http::route::Route;
use crate::http::shape::Takes;
use crate::http::state::GatewayState;
use crate::problem::Failure;
use crate::response::Response;

/// The methods of all paths together.
static ALL: HeaderValue = HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE, OPTIONS");

/// What a request asks for.
pub enum Found {
    /// A route, and the parts of the path that it names.
    Route(&'static Route, Params),
    /// Nothing: no route has the path.
    NoPath,
    /// Nothing: routes of the path have these methods.
    NoMethod(&'static HeaderValue),
    /// An `OPTIONS` request: the methods of the path, and whether the path takes events.
    Options(&'static HeaderValue, bool),
    /// A part of the path is not UTF-8, percent-encoded.
    NotText,
}

/// What one path has.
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
        self.routes.iter().map(|it| (it.method.as_str(), it.path))
    }

    /// The route of a method and a path. `HEAD` is a `GET` whose answer hyper sends without its body.
    pub fn find(&'static self, method: &Method, path: &str) -> Found {
        let Ok(matched) = self.paths.at(path) else {
            return match (method, path) {
                (&Method::OPTIONS, "*") => Found::Options(&ALL, false),
                _ => Found::NoPath,
            };
        };
        if *method == Method::OPTIONS {
            let mut routes = matched.value.routes.iter();
            let takes_events = routes.any(|route| matches!(route.takes, Takes::Events));
            return Found::Options(&matched.value.allow, takes_events);
        }
        let method = match *method {
            Method::HEAD => &Method::GET,
            _ => method,
        };
        let routes = &matched.value.routes;
        match routes.iter().find(|route| route.method == *method) {
            None => Found::NoMethod(&matched.value.allow),
            Some(route) => match Params::read(path, &matched.params) {
                Some(params) => Found::Route(route, params),
                None => Found::NotText,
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
            Found::Route(route, params) if is_allowed(route) => (route, params),
            _ => {
                let detail = "no configuration route has this method and path: check the name";
                return Err(Failure::new("not_found", detail));
            }
        };
        let unread = Unread::new(Body::default(), &head.headers);
        unread.refill(body);
        let mut call = Call {
            gateway: gateway.clone(),
            service: gateway.service().clone(),
            principal,
            known: &route.query,
            head,
            params,
            unread,
            exchange: Arc::default(),
            permit: Permit::default(),
        };
        call.enter()?;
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
