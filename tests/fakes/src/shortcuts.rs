//! A shorter form of a claim, for tests that don't care about the details.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::Pick;
use outboxd_core::{Claim, Lane};

use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{ClaimTerms, OutboxError};

/// The result of a claim, without the messages' earlier attempts.
#[derive(Debug)]
pub struct Claims {
    pub claims: Vec<Claim>,
    pub more: bool,
}

#[async_trait]
pub trait Shortcuts: DeliveryStore {
    async fn claim_oldest(
        &self,
        lanes: &[Lane],
        lease: Duration,
        lapses_max: u32,
    ) -> Result<Claims, OutboxError> {
        let claimed =
            self.claim(lanes, ClaimTerms { lease, lapses_max, pick: Pick::OLDEST }).await?;
        let claims = claimed.claims.into_iter().map(|(claim, _)| claim).collect();
        Ok(Claims { claims, more: claimed.more })
    }
}

impl<S: DeliveryStore + ?Sized> Shortcuts for S {}
