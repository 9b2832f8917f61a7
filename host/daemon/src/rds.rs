//! Gives the store an IAM token as the password of each connection to Amazon RDS.

use async_trait::async_trait;
use outboxd_egress::{Credentials, aws_region_of};
use outboxd_store::{OutboxError, PasswordSource};
use secrecy::ExposeSecret as _;

use outboxd_config::DatabaseCredential;

pub(super) struct RdsTokens {
    pub(super) credentials: Credentials,
    pub(super) settings: DatabaseCredential,
}

#[async_trait]
impl PasswordSource for RdsTokens {
    async fn password(&self, host: &str, port: u16, user: &str) -> Result<String, OutboxError> {
        let DatabaseCredential { name, region } = &self.settings;
        let host = host.to_ascii_lowercase();
        let missing = || {
            OutboxError::broken(format!(
                "the name {host:?} contains no AWS region; set database_region"
            ))
        };
        let region = region.as_deref().or(aws_region_of(&host)).ok_or_else(missing)?;
        let token = self.credentials.rds_token(name, region, &format!("{host}:{port}"), user).await;
        Ok(token.map_err(OutboxError::unavailable)?.expose_secret().into())
    }
}
