//! A tenant's operations on its endpoints.

use std::time::Duration;

use axum::http::HeaderMap;
use outboxd_core::endpoint_rules::{self as rules, ENDPOINTS_PER_TENANT_MAX};
use outboxd_core::{MessageId, one_line};
use outboxd_store::{EndpointFilter, EndpointTarget};

use super::{Owned, Tenant, for_customer};
use crate::error::RequestError;
use crate::form::{Mistake, Outcome};
use crate::new_secret;
use crate::operations::OperationError;
use crate::operations::endpoints::{self, IfChanged, Rotation};
use crate::portal::choices::EndpointSettings;
use crate::portal::failure::Failure;
use crate::portal::views;
use crate::query::Fields;

impl Tenant {
    /// Lists the endpoints, oldest first.
    pub async fn endpoints(&self) -> Result<Vec<views::Endpoint>, RequestError> {
        let filter = EndpointFilter { tenant: Some(self.name().into()), state: None };
        let page = endpoints::list(self.store(), &filter, None, ENDPOINTS_PER_TENANT_MAX as u32);
        let endpoints = page.await.map_err(for_customer)?.endpoints;
        // A database's collation may treat two names as equal.
        let own = endpoints.iter().filter(|endpoint| endpoint.tenant == self.name());
        Ok(own.map(views::Endpoint::of).collect())
    }

    /// Adds an endpoint, and returns its ID and its secret.
    pub async fn add(&self, settings: &EndpointSettings) -> Result<(String, String), Mistake> {
        let mut new = settings.check(self.offer(), None)?;
        new.headers = Some(settings.new_headers());
        match endpoints::add(self.store(), &self.person(), self.name(), new, None).await {
            Err(OperationError::Invalid(why)) if why.contains(rules::TOO_MANY) => {
                let why = format!("the limit is {ENDPOINTS_PER_TENANT_MAX} endpoints; delete one");
                Err(RequestError::BadRequest(why).into())
            }
            added => Ok(added.map_err(for_customer)?),
        }
    }

    pub async fn update(&self, owned: &Owned, settings: &EndpointSettings) -> Result<(), Mistake> {
        let Owned(endpoint) = owned;
        let mut update = settings.check(self.offer(), Some(endpoint))?;
        if update.url.is_some() || !settings.headers.is_empty() {
            let mut edits = settings.headers.clone();
            for name in &endpoint.header_names {
                if settings.headers.keys().any(|edited| edited.eq_ignore_ascii_case(name)) {
                    edits.entry(name.clone()).or_default();
                }
            }
            let edited =
                endpoints::edited_headers(self.store(), endpoint, update.url.as_deref(), edits);
            let headers = edited.await.map_err(|error| Mistake::of("headers", error))?;
            rules::check_headers(&headers).map_err(Mistake::invalid("headers"))?;
            update.headers = (!settings.headers.is_empty()).then_some(headers);
        } else if update.topics.is_none() && update.config.is_none() {
            return Ok(());
        }
        let person = self.person();
        let updated = endpoints::update(self.store(), &person, endpoint, update, IfChanged::Refuse);
        Ok(updated.await.map_err(for_customer)?)
    }

    /// Returns the new secret. The current one also signs for a day, unless it is to end now.
    pub async fn rotate(&self, owned: &Owned, ends_now: bool) -> Result<String, RequestError> {
        let grace = if ends_now { Duration::ZERO } else { rules::GRACE_DEFAULT };
        let rotation = Rotation { secret: None, grace, force: false };
        match endpoints::rotate(self.store(), &self.person(), &owned.0, &rotation).await {
            Err(OperationError::Invalid(why)) if why.contains(rules::TOO_MANY_SECRETS) => {
                let why = "too many old secrets still work; wait until one expires, or expire the old secrets now";
                Err(RequestError::Conflict(why.into()))
            }
            rotated => Ok(rotated.map_err(for_customer)?.0),
        }
    }

    pub async fn enable(&self, Owned(endpoint): &Owned) -> Result<(), RequestError> {
        endpoints::enable(self.store(), &self.person(), endpoint).await.map_err(for_customer)
    }

    pub async fn disable(&self, Owned(endpoint): &Owned) -> Result<(), RequestError> {
        endpoints::disable(self.store(), &self.person(), endpoint, None).await.map_err(for_customer)
    }

    pub async fn delete(&self, Owned(endpoint): &Owned) -> Result<(), RequestError> {
        endpoints::delete(self.store(), &self.person(), endpoint).await.map_err(for_customer)
    }

    /// Sends the catalog's example of an event type.
    pub async fn send_test(&self, owned: &Owned, event_type: &str) -> Result<MessageId, Failure> {
        let plugin = &self.offer().routing;
        if !plugin.catalog.0.contains_key(event_type) {
            let why = format!("{:?} is not one of the event types", one_line(event_type, 80));
            return Err(RequestError::BadRequest(why).into());
        }
        self.begin_send(owned)?;
        let person = self.person();
        let plugins = std::slice::from_ref(plugin);
        let sent =
            endpoints::send_test_event(self.store(), &person, &owned.0, Some(event_type), plugins);
        Ok(sent.await.map_err(for_customer)?)
    }

    /// Returns the outcome of a form that has made `secret`. It leads to `page`.
    pub async fn outcome_with_secret(
        &self,
        owned: &Owned,
        page: String,
        secret: &str,
    ) -> Result<Outcome, RequestError> {
        Ok(new_secret::outcome(Outcome::default(), page, &self.with_secrets(owned).await?, secret))
    }

    /// Returns the secret, if this browser has just made it.
    pub async fn new_secret(
        &self,
        owned: &Owned,
        page: &str,
        query: &Fields,
        headers: &HeaderMap,
    ) -> Result<Option<String>, RequestError> {
        let target = self.with_secrets(owned).await?;
        Ok(new_secret::for_its_maker(self.store(), page, target, query, headers).await?)
    }

    async fn with_secrets(&self, Owned(endpoint): &Owned) -> Result<EndpointTarget, RequestError> {
        endpoints::with_secrets(self.store(), &endpoint.id).await.map_err(for_customer)
    }
}
