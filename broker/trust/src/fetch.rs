//! Fetches small documents, such as the keys of an identity provider.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, HeaderValue};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};

use crate::cause::cause;
use crate::client::ClientTls;
use crate::outgoing::{HttpClient, Route};

/// The API server of Kubernetes has its keys only under the first media type.
const MEDIA_TYPES: &str = "application/jwk-set+json, application/json";

/// How long a document may take to arrive.
const FETCH_MAX: Duration = Duration::from_secs(10);

/// Fetches a JSON document of at most `bytes_max` from an https URL. Redirects are not followed.
/// The server is verified against the CAs of a PEM file, or else those of the system. `token` is
/// sent as a bearer token.
///
/// # Errors
/// A message that says why the request failed.
pub async fn fetch(
    url: &Uri,
    route: &Route,
    authority: Option<&Path>,
    token: Option<&str>,
    bytes_max: usize,
) -> Result<Bytes, String> {
    if url.scheme_str() != Some("https") {
        return Err("only https:// URLs are supported".to_owned());
    }

    let client = HttpClient::https_only(route, &ClientTls::new(authority)?);
    let mut request = Request::get(url).header(ACCEPT, MEDIA_TYPES);
    if let Some(token) = token {
        let value = HeaderValue::try_from(format!("Bearer {token}"));
        let mut value = value.map_err(|_| "the token must be one line of text")?;
        value.set_sensitive(true);
        request = request.header(AUTHORIZATION, value);
    }
    let request = request
        .body(Full::default())
        .map_err(|error| error.to_string())?;

    let response = async {
        let response = client
            .request(request)
            .await
            .map_err(|error| cause(&error))?;
        if response.status() != StatusCode::OK {
            return Err(format!("the server returned {}", response.status()));
        }
        let body = Limited::new(response.into_body(), bytes_max)
            .collect()
            .await;
        Ok(body.map_err(|error| cause(&*error))?.to_bytes())
    };

    let late = |_| format!("no response within {} s", FETCH_MAX.as_secs());
    tokio::time::timeout(FETCH_MAX, response)
        .await
        .map_err(late)?
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::{Guard, Proxy, ServerFiles, ServerTls, self_signed};

    /// Fetches up to 1,000 bytes from a server that sends this response.
    async fn answered(answer: &str, networks: &[&str]) -> Result<Bytes, String> {
        let dir = TempDir::new().unwrap();
        let (certificate, key) = self_signed(vec!["localhost".to_owned()]).unwrap();
        let files = ServerFiles {
            certificate: dir.path().join("certificate.pem"),
            key: dir.path().join("key.pem"),
            client_authority: None,
            client_revocations: None,
        };
        fs::write(&files.certificate, certificate).unwrap();
        fs::write(&files.key, key).unwrap();
        let ca = files.certificate.clone();
        let server = ServerTls::load(files).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = server.accept(stream).await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            // The client may have disconnected.
            let _ = stream.write_all(answer.as_bytes()).await;
            let _ = stream.shutdown().await;
        };
        let url = format!("https://localhost:{port}/keys").parse().unwrap();
        let networks = networks.iter().map(|network| network.parse().unwrap());
        let route = direct(Guard::new(networks.collect(), "`allow_private`"));
        let fetched = fetch(&url, &route, Some(&ca), None, 1_000);
        tokio::select! {
            fetched = fetched => fetched,
            () = async { serve.await; std::future::pending().await } => unreachable!(),
        }
    }

    fn direct(guard: Guard) -> Route {
        let proxy = Proxy::default();
        Route { guard, proxy }
    }

    const LOCAL: &[&str] = &["127.0.0.0/8", "::1/128"];

    fn ok(length: usize) -> String {
        let body = "x".repeat(length);
        format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}")
    }

    #[tokio::test]
    async fn small_documents_come_and_everything_else_is_refused() {
        assert_eq!(answered(&ok(1_000), LOCAL).await.unwrap().len(), 1_000);
        let endless = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(10_000_000));
        let moved =
            "HTTP/1.1 302 Found\r\nlocation: https://localhost/\r\ncontent-length: 0\r\n\r\n";
        for (answer, networks, why) in [
            (&*ok(1_001), LOCAL, "limit"),
            (&endless, LOCAL, "limit"),
            (moved, LOCAL, "302"),
            ("HTTP/1.1 500 Oh\r\ncontent-length: 0\r\n\r\n", LOCAL, "500"),
            (&ok(1), &[], "not a public address"),
        ] {
            let refused = answered(answer, networks).await.expect_err(why);
            assert!(refused.contains(why), "{why}: {refused}");
        }
        let plain = "http://localhost/".parse().unwrap();
        let refused = fetch(&plain, &direct(Guard::new(Vec::new(), "x")), None, None, 1).await;
        assert!(refused.expect_err("not encrypted").contains("https"));
    }
}
