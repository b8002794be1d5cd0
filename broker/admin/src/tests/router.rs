//! Matching of methods and paths against the route table.

use http::Method;
use millrace_gateway::http::params::PARAMS_MAX;
use millrace_gateway::http::router::RouteMatch;

use crate::routes;

fn found(method: &Method, path: &str) -> String {
    match routes::router().find(method, path) {
        RouteMatch::Route(route, params) => {
            let params: Vec<_> = (params.iter(path))
                .map(|(name, text)| format!(" {name}={text}"))
                .collect();
            format!("{}{}", route.id, params.concat())
        }
        RouteMatch::NoPath => "no path".to_owned(),
        RouteMatch::Options {
            allow,
            takes_events,
        } => {
            format!("{} {takes_events}", allow.to_str().expect("ASCII"))
        }
        RouteMatch::NoMethod(allow) => allow.to_str().expect("ASCII").to_owned(),
        RouteMatch::InvalidUtf8 => "not text".to_owned(),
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
