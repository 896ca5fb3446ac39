//! Adds each tenant's credential to its requests for a token. No plugin ever has it.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Context as _;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Request, Uri};
use bellwether::config::ConfiguredGuest;
use bellwether::runtime::{Caller, OutgoingBody};

/// The URL that gives tokens and the header for it, by tenant.
#[derive(Clone)]
pub(crate) struct Credentials(Arc<HashMap<String, (Uri, HeaderValue)>>);

impl Credentials {
    pub(crate) fn of(guests: &[ConfiguredGuest]) -> anyhow::Result<Self> {
        let mut all = HashMap::new();
        for guest in guests {
            let (name, variable) = (guest.name(), format!("{}_CREDENTIAL", guest.name().to_uppercase()));
            let upstream =
                guest.policy().get_config("upstream").with_context(|| format!("set `guests.{name}.config.upstream`"))?;
            let credential = std::env::var(&variable).ok().and_then(|text| HeaderValue::try_from(format!("Bearer {text}")).ok());
            let mut credential = credential.with_context(|| format!("set {variable} to the credential of {name}"))?;
            credential.set_sensitive(true);
            all.insert(name.to_owned(), (format!("{upstream}/token").parse()?, credential));
        }
        Ok(Self(Arc::new(all)))
    }

    /// The plugin chooses the URL. Only this exact one may get the credential, because another could send it back.
    pub(crate) fn add_to(&self, mut request: Request<OutgoingBody>) -> Request<OutgoingBody> {
        if let Some((url, credential)) = request.extensions().get::<Caller>().and_then(|caller| self.0.get(caller.tenant()))
            && request.uri() == url
        {
            request.headers_mut().insert(AUTHORIZATION, credential.clone());
        }
        request
    }
}
