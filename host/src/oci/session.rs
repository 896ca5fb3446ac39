//! The requests of one pull or push, as the OCI distribution specification has them.

use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};
use http::{Method, StatusCode};
use url::Url;

use super::auth::{Auth, Challenge, Credentials};
use super::client::{Request, Response};
use super::layout::{ACCEPTED, Layer, MANIFEST, MAX_MANIFEST};
use super::reference::parse_digest;
use super::registries::Progress;
use super::transport::{self, Transport};
use super::{Reference, Registry, faults};
use crate::component_info::ComponentDigest;
use crate::error::{Error, RegistryFault, Unavailable, UnavailableReason};
use crate::util::blocking::blocking;

/// The most bytes of an error response that are read.
const MAX_ERROR: u64 = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Pull,
    Push,
}

/// A client for one repository. It is not kept, because it would keep a token for every name that tenants pull.
pub(super) struct Session {
    transport: Transport,
    auth: Auth,
    /// The registry's `/v2/`.
    root: Url,
    reference: Reference,
    direction: Direction,
}

impl Session {
    /// Runs one transfer within its time.
    pub(super) async fn run<T>(
        registry: Registry,
        reference: &Reference,
        direction: Direction,
        time: Duration,
        transfer: impl AsyncFnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let whole = async {
            let mut session = Self::open(registry, reference, direction, time).await.map_err(|why| reference.error(why))?;
            let mut ended = transfer(&mut session).await;
            if let Err(Error::Unavailable(Unavailable { why: UnavailableReason::Registry(error), .. })) = &mut ended {
                error.retry_after = session.transport.retry_after.take();
            }
            ended
        };
        tokio::time::timeout(time, Box::pin(whole)).await.unwrap_or_else(|_| Err(reference.error(RegistryFault::TimedOut(time))))
    }

    /// Sends nothing yet.
    async fn open(
        registry: Registry,
        reference: &Reference,
        direction: Direction,
        transfer_time: Duration,
    ) -> Result<Self, RegistryFault> {
        let scheme = if registry.is_plain() { "http" } else { "https" };
        let host = if reference.registry() == "docker.io" { "index.docker.io" } else { reference.registry() };
        let root = Url::parse(&format!("{scheme}://{host}/v2/")).map_err(|_| RegistryFault::Malformed("has an invalid host"))?;
        let actions = if direction == Direction::Push { "pull,push" } else { "pull" };
        let auth = Auth::new(registry.clone(), format!("repository:{}:{actions}", reference.repository()), transfer_time);
        let end = crate::clock::after(tokio::time::Instant::now(), transfer_time);
        let transport = blocking(move || Transport::new(registry, end)).await?;
        Ok(Self { transport, auth, root, reference: reference.clone(), direction })
    }

    /// The digest of the manifest that the tag names now. Registries count only GET as a pull.
    pub(super) async fn resolve(&mut self) -> Result<ComponentDigest, RegistryFault> {
        match self.send(Method::HEAD, self.manifest_url(None), &accept_manifests).await.map(|head| announced_digest(&head)) {
            Ok(Some(digest)) => Ok(digest),
            Err(fault) if fault.is_transient() => Err(fault),
            // Not every registry takes HEAD or names the digest, and only a body has the reason for a refusal.
            Ok(None) | Err(_) => {
                let manifest = self.get_manifest(None).await?;
                blocking(move || Ok(ComponentDigest::of(&manifest))).await
            }
        }
    }

    /// The manifest with this digest, or else that of the tag.
    pub(super) async fn get_manifest(&mut self, digest: Option<ComponentDigest>) -> Result<Bytes, RegistryFault> {
        let response = self.send(Method::GET, self.manifest_url(digest), &accept_manifests).await?;
        let announced = announced_digest(&response);
        let manifest = transport::read(response, MAX_MANIFEST, drop).await?;
        let manifest = manifest.ok_or_else(|| RegistryFault::NoComponent("its manifest has more than 4 MiB".to_owned()))?;
        match digest.or(announced) {
            Some(digest) => verified(manifest, digest).await,
            None => Ok(manifest),
        }
    }

    /// The result has the digest of the layer. Only that is asked for, so the `urls` of a manifest are never used.
    pub(super) async fn get_blob(&mut self, layer: Layer, progress: Option<Progress>) -> Result<Bytes, RegistryFault> {
        let response = self.send(Method::GET, self.url(&format!("blobs/sha256:{}", layer.digest)), &|get| get).await?;
        let bytes = transport::read(response, layer.size, progress.unwrap_or_else(|| Box::new(drop))).await?;
        verified(bytes.ok_or(RegistryFault::Damaged)?, layer.digest).await
    }

    /// In one part, because not all registries take several.
    pub(super) async fn put_blob(&mut self, digest: ComponentDigest, bytes: Bytes) -> Result<(), RegistryFault> {
        let begun = self.send(Method::POST, self.url("blobs/uploads/"), &|post| post.header(CONTENT_LENGTH, "0")).await?;
        let mut url = transport::location(&begun)?;
        url.query_pairs_mut().append_pair("digest", &format!("sha256:{digest}"));
        self.put(url, "application/octet-stream", bytes).await
    }

    pub(super) async fn put_manifest(&mut self, manifest: Bytes) -> Result<(), RegistryFault> {
        self.put(self.manifest_url(None), MANIFEST, manifest).await
    }

    async fn put(&mut self, url: Url, media_type: &str, bytes: Bytes) -> Result<(), RegistryFault> {
        let complete = |put: Request| Request { body: bytes.clone(), ..put.header(CONTENT_TYPE, media_type) };
        match self.send(Method::PUT, url, &complete).await?.status {
            StatusCode::CREATED => Ok(()),
            other => Err(faults::misbehaves(format!("it answers an upload with the status {other}, not 201"))),
        }
    }

    /// Returns a successful response. Any request can be challenged: a registry can be partly public, and a token can expire.
    async fn send(
        &mut self,
        method: Method,
        url: Url,
        complete: &(dyn Fn(Request) -> Request + Sync),
    ) -> Result<Response, RegistryFault> {
        let request = |this: &Self| {
            let request = complete(Request::new(method.clone(), url.clone()));
            if this.is_registry(&url) { this.auth.authorize(request) } else { request }
        };
        let mut response = self.transport.send(request(self)).await?;
        if let Some(challenge) = self.find_challenge(&response).await {
            match self.auth.answer(challenge, &self.transport).await {
                Ok(()) => response = self.transport.send(request(self)).await?,
                // The request itself has needed no login, so its repository may be public, and lack only the tag.
                Err(RegistryFault::Refused(_))
                    if response.status == StatusCode::NOT_FOUND && matches!(self.auth.credentials, Credentials::Missing) => {}
                Err(fault) => return Err(fault),
            }
        }
        if response.status.is_success() { Ok(response) } else { Err(self.fault(response).await) }
    }

    async fn find_challenge(&self, response: &Response) -> Option<Challenge> {
        // The challenge of another host could name any receiver for the credentials.
        let of = |response: &Response| Challenge::of(&response.headers).filter(|_| self.is_registry(&response.url));
        if !matches!(response.status.as_u16(), 401 | 403 | 404) {
            return None;
        }
        match of(response) {
            // Some registries hide their repositories from strangers, and ask for a login only at their root.
            None if !self.auth.was_challenged() => {
                of(&self.transport.send(Request::new(Method::GET, self.root.clone())).await.ok()?)
            }
            found => found,
        }
    }

    async fn fault(&self, response: Response) -> RegistryFault {
        let status = response.status;
        if !self.is_registry(&response.url) && status != StatusCode::NOT_FOUND {
            return faults::of_other_host(status, &response.url);
        }
        let body = transport::read(response, MAX_ERROR, drop).await.ok().flatten().unwrap_or_default();
        match faults::of_registry(status, &body, &self.auth.describe()) {
            RegistryFault::NotFound if self.direction == Direction::Push => faults::failed(
                format!("it answers an upload with the status {status}"),
                "create the repository in the registry, or correct the reference",
            ),
            // A registry may hide a repository from strangers.
            RegistryFault::NotFound if let Credentials::Unreadable(_) = self.auth.credentials => {
                RegistryFault::Refused(format!("it answers with the status {status}; {}", self.auth.describe()))
            }
            fault => fault,
        }
    }

    fn is_registry(&self, url: &Url) -> bool {
        url.origin() == self.root.origin()
    }

    fn manifest_url(&self, digest: Option<ComponentDigest>) -> Url {
        match digest {
            Some(digest) => self.url(&format!("manifests/sha256:{digest}")),
            None => self.url(&format!("manifests/{}", self.reference.tag())),
        }
    }

    fn url(&self, path: &str) -> Url {
        let mut url = self.root.clone();
        url.set_path(&format!("/v2/{}/{path}", self.reference.repository()));
        url
    }
}

fn accept_manifests(request: Request) -> Request {
    request.header(ACCEPT, ACCEPTED.join(", "))
}

fn announced_digest(response: &Response) -> Option<ComponentDigest> {
    parse_digest(response.headers.get("docker-content-digest")?.to_str().ok()?)
}

async fn verified(bytes: Bytes, digest: ComponentDigest) -> Result<Bytes, RegistryFault> {
    blocking(move || if ComponentDigest::of(&bytes) == digest { Ok(bytes) } else { Err(RegistryFault::Damaged) }).await
}
