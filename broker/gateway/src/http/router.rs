//! Which route a request takes: the table of [`crate::routes`], by path and method.
//!
//! Paths are matched by matchit, as axum does it; what lies between it and a handler is a call.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use http::{HeaderValue, Method};
use matchit::Router;

use crate::params::Params;
use crate::route::Route;
use crate::routes;
use crate::shape::Takes;

/// The methods of all paths together.
static ALL: HeaderValue = HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE, OPTIONS");

/// What a request asks for.
pub(crate) enum Found {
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

/// The route of a method and a path. `HEAD` is a `GET` whose answer hyper sends without its body.
pub(crate) fn find(method: &Method, path: &str) -> Found {
    static PATHS: LazyLock<Router<Methods>> = LazyLock::new(paths);
    let Ok(matched) = PATHS.at(path) else {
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

fn paths() -> Router<Methods> {
    let mut by_path = BTreeMap::<&str, Vec<&'static Route>>::new();
    for route in routes::all() {
        by_path.entry(route.path).or_default().push(route);
    }
    let mut paths = Router::new();
    for (path, routes) in by_path {
        let allow = allow(&routes);
        let inserted = paths.insert(path, Methods { routes, allow });
        inserted.expect("the table has well-formed paths");
    }
    paths
}

fn allow(routes: &[&Route]) -> HeaderValue {
    let mut methods: Vec<_> = routes.iter().map(|route| route.method.as_str()).collect();
    if methods.contains(&"GET") {
        methods.push("HEAD");
    }
    methods.push("OPTIONS");
    HeaderValue::try_from(methods.join(", ")).expect("methods are visible ASCII")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::PARAMS_MAX;

    fn found(method: &Method, path: &str) -> String {
        match find(method, path) {
            Found::Route(route, params) => {
                let params: Vec<_> = (params.iter(path))
                    .map(|(name, text)| format!(" {name}={text}"))
                    .collect();
                format!("{}{}", route.id, params.concat())
            }
            Found::NoPath => "no path".to_owned(),
            Found::Options(allow, takes_events) => {
                format!("{} {takes_events}", allow.to_str().expect("ASCII"))
            }
            Found::NoMethod(allow) => allow.to_str().expect("ASCII").to_owned(),
            Found::NotText => "not text".to_owned(),
        }
    }

    #[test]
    fn every_route_is_found_by_its_own_pattern() {
        for route in routes::all() {
            let path = route.path.replace(['{', '}'], "");
            let said = found(&route.method, &path);
            assert!(said.starts_with(route.id), "{} {said}", route.path);
            let named = route.path.matches('{').count();
            assert!(named <= PARAMS_MAX, "{}: raise PARAMS_MAX", route.path);
            assert_eq!(said.matches('=').count(), named, "{said}");
        }
    }

    #[test]
    fn paths_and_methods() {
        for (method, path, want) in [
            (Method::GET, "/v1/topics/a", "get_topic topic=a"),
            (Method::HEAD, "/v1/topics/a", "get_topic topic=a"),
            (Method::GET, "/v1/topics/a%2Fb", "get_topic topic=a/b"),
            (Method::GET, "/v1/topics/%ff", "not text"),
            (Method::GET, "/v1/topics/", "no path"),
            (Method::GET, "/v1/topics/a/", "no path"),
            (Method::GET, "/", "get_front_page"),
            (Method::GET, "*", "no path"),
            (Method::PATCH, "/v1/queues", "GET, HEAD, OPTIONS"),
            (
                Method::POST,
                "/v1/queues/q",
                "GET, PUT, DELETE, HEAD, OPTIONS",
            ),
            (Method::POST, "/v1/plugins/check", "check_plugin"),
            (Method::POST, "/v1/plugins/p", "GET, HEAD, OPTIONS"),
            (Method::OPTIONS, "/v1/plugins/p", "GET, HEAD, OPTIONS false"),
            (
                Method::OPTIONS,
                "/v1/queues/q/messages",
                "GET, POST, HEAD, OPTIONS true",
            ),
            (Method::OPTIONS, "/nowhere", "no path"),
        ] {
            assert_eq!(found(&method, path), want, "{method} {path}");
        }
    }
}
