//! The CA's requests to its platform, which fetch the keys of token issuers and publish the CA's
//! fingerprint. They are periodic, so no token can trigger one.

use crate::{
    http::{client, tls},
    output::{
        error::{bad_input, unreadable},
        hex,
    },
    settings::service::Target,
};
use anyhow::{Context, ensure};
use axum::{
    body::Bytes,
    http::{Request, header, request::Builder},
};
use futures_util::future::join_all;
use ifrit_ca::{Trust, TrustRule};
use ifrit_core::certificate::Root;
use ifrit_driver::host;
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    env, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tokio_rustls::rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};

/// Stands for the issuer of the Kubernetes cluster in which the CA runs.
const KUBERNETES: &str = "kubernetes";
/// The directory with a pod's credentials for the API server.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// See OpenID Connect Discovery 1.0, section 4.
const DISCOVERY: &str = "/.well-known/openid-configuration";
/// Timeout for one request. glibc waits 5 s for each of up to three name servers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for connecting, which the addresses of a name share.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response. A key takes at most a few kilobytes.
const RESPONSE_MAX: usize = 1024 * 1024;

/// The file of `--trust`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TrustFile {
    rule: Vec<TrustRule>,
    /// Files with the keys of the issuers that the CA cannot query.
    keys: BTreeMap<String, PathBuf>,
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

/// Where keys come from.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    /// The issuer as the rules name it.
    issuer: String,
    /// Its entry in [`TrustFile::keys`], if any.
    file: Option<PathBuf>,
}

/// What a [`Source`] supplies.
struct Keys {
    /// The issuer's URL.
    url: String,
    jwk_set: Bytes,
}

impl TrustFile {
    fn sources(&self) -> BTreeSet<Source> {
        let source = |rule: &TrustRule| Source {
            issuer: rule.issuer.clone(),
            file: self.keys.get(&rule.issuer).cloned(),
        };
        self.rule.iter().map(source).collect()
    }

    /// Fails if the cluster's URL is also trusted through another source. Each source's keys would
    /// then satisfy the other's rules.
    fn check_cluster(&self, url: &str) -> anyhow::Result<()> {
        let has_rule = |issuer: &str| self.rule.iter().any(|rule| rule.issuer == issuer);
        if url != KUBERNETES && has_rule(KUBERNETES) && has_rule(url) {
            return Err(bad_input(format!(
                "{url} has two sources of keys, because it is also the issuer of this Kubernetes cluster: \
                 use only `{KUBERNETES}` or only the URL, and give each cluster its own --service-account-issuer"
            )));
        }
        Ok(())
    }
}

/// The trusted issuers. A failure keeps the previous rules or keys.
#[derive(Default)]
pub(super) struct Issuers {
    file: TrustFile,
    /// The latest keys from each source.
    keys: BTreeMap<Source, Keys>,
}

impl Issuers {
    /// Returns the URL for which [`KUBERNETES`] stands.
    fn cluster(&self) -> Option<&str> {
        let (_, keys) = self.keys.iter().find(|(source, _)| source.issuer == KUBERNETES)?;
        Some(keys.url.as_str())
    }

    pub(super) fn trust(&self) -> anyhow::Result<Trust> {
        let mut rules = self.file.rule.clone();
        for rule in rules.iter_mut().filter(|rule| rule.issuer == KUBERNETES) {
            rule.issuer = self.cluster().unwrap_or_default().into();
        }

        let mut trust = Trust::default();
        trust.set_rules(rules)?;
        for Keys { url, jwk_set } in self.keys.values() {
            trust.set_keys(url, jwk_set)?;
        }
        Ok(trust)
    }

    /// Replaces the rules by those in `path`, and forgets the keys that they no longer use.
    pub(super) fn read(&mut self, path: &Path) -> anyhow::Result<()> {
        let text = host::system()
            .read_text(path)
            .map_err(|error| unreadable(format_args!("the rules in {}", path.display()), &error))?;
        let file = self.parse(path, &text).map_err(|error| {
            bad_input(format!("not applying the rules in {}: {error:#}", path.display()))
        })?;

        if file.rule != self.file.rule {
            let ids: Vec<_> = file.rule.iter().map(|rule| &*rule.id).collect();
            tracing::info!("the trust rules are now {ids:?}");
        }
        self.file = file;

        let sources = self.file.sources();
        self.keys.retain(|source, _| sources.contains(source));
        Ok(())
    }

    /// Parses and validates `text`, the contents of the trust file at `path`.
    fn parse(&self, path: &Path, text: &str) -> anyhow::Result<TrustFile> {
        // The error's own text quotes the line, and the file may be a secret that was named by mistake.
        let mut file: TrustFile = toml::from_str(text).map_err(|error| {
            let before = &text[..error.span().map_or(0, |span| span.start)];
            let line = 1 + before.matches('\n').count();
            anyhow::anyhow!("line {line}: {}", error.message())
        })?;
        // Key files are relative to the trust file's directory.
        for key_file in file.keys.values_mut() {
            *key_file = path.with_file_name(".").join(&*key_file);
        }

        Trust::default().set_rules(file.rule.clone())?;
        for TrustRule { issuer, .. } in &file.rule {
            let is_valid = issuer == KUBERNETES
                || issuer.starts_with("https://")
                || file.keys.contains_key(issuer);
            ensure!(is_valid, "{issuer} must be an https URL, `{KUBERNETES}`, or in [keys]");
        }

        if let Some(url) = self.cluster() {
            file.check_cluster(url)?;
        }
        Ok(file)
    }

    /// Fails if a file of keys is unreadable, or is not a JWK set.
    pub(super) fn check_files(&self) -> anyhow::Result<()> {
        for (issuer, file) in &self.file.keys {
            let keys =
                read(file).map_err(|error| bad_input(format!("failed to read {error:#}")))?;
            let invalid =
                |cause: &str| bad_input(format!("{} is not a JWK set: {cause}", file.display()));

            // Only errors of syntax are shown, because the others quote a file that may be a secret.
            let json: Value =
                serde_json::from_str(&keys).map_err(|error| invalid(&error.to_string()))?;
            if json["keys"][0].is_null()
                || Trust::default().set_keys(issuer, keys.as_bytes()).is_err()
            {
                return Err(invalid(r#"expected {"keys": […]}, with at least one key"#));
            }
        }
        Ok(())
    }

    /// Fetches the keys of all issuers. Returns the errors.
    pub(super) async fn refresh(&mut self) -> Vec<anyhow::Error> {
        let sources = self.file.sources();
        let fetched = join_all(sources.iter().map(fetch_keys)).await;

        let mut errors = Vec::new();
        for (source, fetched) in sources.into_iter().zip(fetched) {
            let context = format!("failed to get the keys of {}", source.issuer);
            let stored = fetched.and_then(|keys| self.store(source, keys));
            if let Err(error) = stored {
                errors.push(error.context(context));
            }
        }
        errors
    }

    fn store(&mut self, source: Source, keys: Keys) -> anyhow::Result<()> {
        Trust::default().set_keys(&keys.url, &keys.jwk_set).context("invalid JWK set")?;
        if source.issuer == KUBERNETES {
            self.file.check_cluster(&keys.url)?;
        }

        self.keys.insert(source, keys);
        Ok(())
    }
}

/// Fetches keys from a file, from the Kubernetes API server, or by OpenID Connect discovery.
async fn fetch_keys(source: &Source) -> anyhow::Result<Keys> {
    let issuer = source.issuer.as_str();
    if let Some(file) = &source.file {
        return Ok(Keys { url: issuer.into(), jwk_set: read(file)?.into() });
    }

    if issuer == KUBERNETES {
        let discovery: Discovery = serde_json::from_slice(&call_cluster(DISCOVERY, None).await?)?;
        let jwk_set = call_cluster("/openid/v1/jwks", None).await?;
        return Ok(Keys { url: discovery.issuer, jwk_set });
    }

    let get = async |url: String| send(&url, tls::roots(), Request::builder(), String::new()).await;
    let document = get(format!("{}{DISCOVERY}", issuer.trim_end_matches('/'))).await?;
    let discovery: Discovery = serde_json::from_slice(&document)?;
    ensure!(
        discovery.issuer == issuer,
        "its discovery document names another issuer, {:?}",
        discovery.issuer
    );

    let jwk_set = get(discovery.jwks_uri).await?;
    Ok(Keys { url: discovery.issuer, jwk_set })
}

/// Writes the fingerprint to a ConfigMap, unless that belongs to another Ifrit cluster.
pub(super) async fn publish(name: &str, root: &Root) -> anyhow::Result<()> {
    let path = format!("/api/v1/namespaces/{}/configmaps/{name}", account("namespace")?);
    let map: Value = serde_json::from_slice(&call_cluster(&path, None).await?)?;

    let data =
        json!({ "network": root.params.id.to_string(), "fingerprint": hex(&root.fingerprint) });
    ensure!(
        map["data"].get("network").is_none_or(|id| *id == data["network"]),
        "ConfigMap {name} belongs to another Ifrit cluster: restore the CA's volume, or remove the ConfigMap's data and restart all pods"
    );

    if map["data"] != data {
        call_cluster(&path, Some(json!({ "data": data }))).await?;
    }
    Ok(())
}

/// Gets or patches a resource of the API server.
async fn call_cluster(path: &str, patch: Option<Value>) -> anyhow::Result<Bytes> {
    let var = |name| env::var(name).context("the CA is not running in Kubernetes");
    let host = var("KUBERNETES_SERVICE_HOST")?;
    let port = var("KUBERNETES_SERVICE_PORT")?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };

    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(account("ca.crt")?.as_bytes()).flatten(),
    );

    let request = Request::builder()
        .method(if patch.is_some() { "PATCH" } else { "GET" })
        .header(header::CONTENT_TYPE, "application/merge-patch+json")
        .header(header::AUTHORIZATION, format!("Bearer {}", account("token")?));
    let body = patch.map(|patch| patch.to_string()).unwrap_or_default();
    send(&format!("https://{host}:{port}{path}"), roots.into(), request, body).await
}

async fn send(
    url: &str,
    roots: Arc<RootCertStore>,
    request: Builder,
    body: String,
) -> anyhow::Result<Bytes> {
    let exchange = async {
        let target = Target::from_url(url)
            .filter(|target| target.scheme == "https")
            .context("not an https URL")?;
        let request = request
            .uri(target.path)
            .header(header::HOST, target.authority.unwrap_or_default())
            .header(header::USER_AGENT, "ifrit-ca");

        let stream = connect(&target.host, target.port).await?;
        let stream = tls::connect(stream, &target.host, Some(roots)).await?;

        let response = client::send(stream, request.body(body.into())?).await?;
        ensure!(response.status().is_success(), response.status());
        client::read(response.into_body(), RESPONSE_MAX).await
    };

    timeout(REQUEST_TIMEOUT, exchange)
        .await
        .context("no response")
        .flatten()
        .context(url.to_owned())
}

/// Connects to the first address of `host` that responds.
async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let addrs = Vec::from_iter(lookup_host((host, port)).await?);

    let mut last_error = io::Error::other("the name has no address");
    for addr in &addrs {
        match timeout(CONNECT_TIMEOUT / addrs.len() as u32, TcpStream::connect(addr)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last_error = error,
            Err(elapsed) => last_error = elapsed.into(),
        }
    }
    Err(last_error)
}

/// Reads a file of the pod's service account.
fn account(file: &str) -> anyhow::Result<String> {
    Ok(read(&Path::new(ACCOUNT).join(file))?.trim().into())
}

fn read(file: &Path) -> anyhow::Result<String> {
    host::system().read_text(file).with_context(|| file.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "https://kubernetes.default.svc.cluster.local";

    fn rule(id: &str, issuer: &str) -> String {
        format!("[[rule]]\nid = '{id}'\nissuer = '{issuer}'\naudience = 'a'\nclaims.'/sub' = 'b'\n")
    }

    #[test]
    fn two_sources_for_one_issuer_are_rejected_in_either_order() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let read = |issuers: &mut Issuers, text: &str| {
            std::fs::write(dir.path().join("trust.toml"), text)?;
            issuers.read(&dir.path().join("trust.toml"))
        };
        let discover = |issuers: &mut Issuers| {
            let source = Source { issuer: KUBERNETES.into(), file: None };
            issuers.store(source, Keys { url: URL.into(), jwk_set: r#"{"keys":[]}"#.into() })
        };
        let (own, other) = (rule("own", KUBERNETES), rule("other", URL));

        let mut issuers = Issuers::default();
        read(&mut issuers, &(own.clone() + &other))?;
        assert!(discover(&mut issuers).is_err() && issuers.cluster().is_none());

        read(&mut issuers, &own)?;
        discover(&mut issuers)?;
        assert!(read(&mut issuers, &(own + &other)).is_err());
        assert!(!issuers.trust()?.has_rule("other"));

        read(&mut issuers, &other)?;
        assert!(issuers.keys.is_empty(), "the cluster's keys must not serve the other rule");
        Ok(())
    }
}
