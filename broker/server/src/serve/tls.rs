//! The server certificate for client connections.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use millrace_trust::{ServerFiles, ServerTls, self_signed};

use crate::config::Config;
use crate::secret;

/// Loads the configured certificate, if there is one.
///
/// # Errors
/// When it cannot be read, used or generated.
pub(super) fn load(config: &Config, listens: SocketAddr) -> anyhow::Result<Option<Arc<ServerTls>>> {
    let (certificate, key) = match (&config.tls_cert, &config.tls_key) {
        (Some(certificate), Some(key)) => (certificate.clone(), key.clone()),
        _ if config.tls_self_signed => own(&config.data, listens)?,
        _ => return Ok(None),
    };
    let tls = ServerTls::load(ServerFiles {
        certificate,
        key,
        client_authority: config.client_ca.clone(),
        client_revocations: config.client_crl.clone(),
    });
    let tls = tls.map_err(|why| anyhow!("TLS: {why}"))?;
    Ok(Some(Arc::new(tls)))
}

/// Returns the path of the self-signed certificate.
pub(super) fn own_certificate(data: &Path) -> PathBuf {
    data.join("tls").join("certificate.pem")
}

/// Returns the self-signed certificate and its key, and generates them at the first start.
fn own(data: &Path, listens: SocketAddr) -> anyhow::Result<(PathBuf, PathBuf)> {
    let certificate = own_certificate(data);
    let key = certificate.with_file_name("key.pem");
    if certificate.exists() && key.exists() {
        return Ok((certificate, key));
    }
    let host = millrace_platform::host_name().unwrap_or_default();
    let mut names: Vec<_> = ["localhost", "127.0.0.1", "::1", &host]
        .map(str::to_owned)
        .into();
    if !listens.ip().is_loopback() && !listens.ip().is_unspecified() {
        names.push(listens.ip().to_string());
    }
    names.retain(|name| !name.is_empty());
    let (made, made_key) =
        self_signed(names).map_err(|why| anyhow!("cannot create a certificate: {why}"))?;
    let write = || {
        fs::create_dir_all(data.join("tls"))?;
        // An earlier start may have left a key without a certificate.
        let _ = fs::remove_file(&key);
        secret::create(&key, &made_key)?;
        fs::write(&certificate, made)
    };
    write().with_context(|| format!("cannot write {}", certificate.display()))?;
    Ok((certificate, key))
}
