//! Clients that show the certificate of a user.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use millrace_gateway::GatewayConfig;
use millrace_gateway::auth::certificate;
use millrace_trust::{Authority, ClientTls, Secured, ServerFiles, ServerTls, new_key, self_signed};
use tokio::net::{TcpListener, TcpStream};

use super::rig::Node;

/// The server's end of a connection whose client has shown a certificate.
async fn agree(server: &ServerTls, authority: &Path, own: &Path) -> Secured {
    let client = ClientTls::new(Some(authority)).expect("a certificate");
    let client = client.with_certificate(own).expect("another one");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let stream = TcpStream::connect(address).await.expect("connected");
    let (accepted, _) = listener.accept().await.expect("accepted");
    let connect = client.connect("localhost", stream);
    let (client, accepted) = tokio::join!(connect, server.accept(accepted));
    client.expect("both agree");
    accepted.expect("both agree")
}

#[tokio::test]
async fn a_certificate_that_is_revoked_while_its_client_comes_in_makes_no_user() {
    let folder = std::env::temp_dir().join(format!("millrace-revoked-{}", std::process::id()));
    fs::create_dir_all(&folder).expect("a folder");
    let file = |name: &str| folder.join(name);
    let write = |name: &str, text: &str| {
        fs::write(file(name), text).expect("written");
        file(name)
    };
    let until = SystemTime::now() + Duration::from_secs(3_600);
    let (certificate, key) = self_signed(vec!["localhost".to_owned()]).expect("a certificate");
    let own = new_key().expect("a key");
    let ca = Authority::certificate(&own, until).expect("an authority");
    let files = ServerFiles {
        certificate: write("server.pem", &certificate),
        key: write("key.pem", &key),
        client_authority: Some(write("ca.pem", &ca)),
        client_revocations: Some(file("revoked.pem")),
    };
    let authority = Authority::load(&file("ca.pem"), &own).expect("they belong together");
    let ann = authority.certify_client("millrace:user/ann", "ann", &own, until);
    let ann = write("ann.pem", &(ann.expect("a certificate") + &own));
    let revoke = |files: &[&Path]| {
        let list = authority.revoke(&file("revoked.pem"), files);
        write("revoked.pem", &list.expect("a list"));
    };
    revoke(&[]);
    let before = ServerTls::load(files.clone()).expect("good files");
    let stream = agree(&before, &file("server.pem"), &ann).await;
    revoke(&[&ann]);
    let after = ServerTls::load(files).expect("good files");
    for (tls, is_let_in) in [(before, true), (after, false)] {
        let node = Node::with(GatewayConfig {
            tls: Some(Arc::new(tls)),
            ..GatewayConfig::default()
        });
        let login = certificate::log_in(&node.gateway.state, &stream);
        assert_eq!(login.is_some(), is_let_in);
    }
    fs::remove_dir_all(&folder).expect("removed");
}
