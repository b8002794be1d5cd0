//! Requests from inside the process. They reach the usual handlers without a connection, and the
//! caller names the principal.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use millrace_model::BoxFuture;
use millrace_service::{Permit, Principal};

use crate::Gateway;
use crate::body::{Body, Unread};
use crate::call::Call;
use crate::paths::{self, Found};
use crate::problem::Failure;
use crate::response::Response;
use crate::route::Route;

impl Gateway {
    /// Handles a request as `principal`, without authentication. A streamed response has no body.
    pub fn call(
        &self,
        principal: Principal,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, http::Response<Bytes>> {
        let gateway = self.clone();
        Box::pin(async move {
            let result = gateway.dispatch(principal, request, |_| true).await;
            let response = result.unwrap_or_else(|failure| failure.response());
            response.map(|body| body.whole().cloned().unwrap_or_default())
        })
    }

    /// Passes a request to its handler, if `is_allowed` accepts the route.
    ///
    /// # Errors
    /// 404 `not_found`, or the error of the handler.
    pub(crate) async fn dispatch(
        &self,
        principal: Principal,
        request: Request<Bytes>,
        is_allowed: fn(&Route) -> bool,
    ) -> Result<Response, Failure> {
        let (head, body) = request.into_parts();
        let (route, params) = match paths::find(&head.method, head.uri.path()) {
            Found::Route(route, params) if is_allowed(route) => (route, params),
            _ => {
                let detail = "no configuration route has this method and path: check the name";
                return Err(Failure::new("not_found", detail));
            }
        };
        let unread = Unread::new(Body::default(), &head.headers);
        unread.refill(body);
        let mut call = Call {
            gateway: self.clone(),
            service: self.service().clone(),
            principal,
            known: &route.query,
            head,
            params,
            unread,
            exchange: Arc::default(),
            permit: Permit::default(),
        };
        call.enter()?;
        (route.handler)(call).await
    }
}
