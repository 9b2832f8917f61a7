//! Fetches the temporary keys of an AWS role: from STS, from a container's agent, or from an
//! instance's metadata service.

use std::time::{Duration, SystemTime};

use http::header::AUTHORIZATION;
use http::{Method, Request};
use serde_json::Value;

use super::client::{FetchError, TokenClient, describe_missing_field, xml_text};
use super::options::{AwsRole, Endpoint};
use super::token::AuthData;

/// The lifetime of keys that have already expired when they arrive. During its own outages, the
/// metadata service returns such keys and AWS still accepts them.
const LIFETIME_IF_EXPIRED: Duration = Duration::from_secs(60);

/// Returns the role's keys and their lifetime.
pub(super) async fn fetch(
    client: &TokenClient,
    role: &AwsRole,
) -> Result<(AuthData, Duration), FetchError> {
    match role {
        AwsRole::WebIdentity { endpoint, role_arn, session_name, token } => {
            let form = [
                ("Action", "AssumeRoleWithWebIdentity"),
                ("Version", "2011-06-15"),
                ("RoleArn", role_arn.as_str()),
                ("RoleSessionName", session_name.as_str()),
                ("WebIdentityToken", token.expose().trim()),
            ];
            let body = client.post(endpoint, Request::builder(), &form).await?;
            Ok(parse_keys(endpoint, &body, SystemTime::now())?)
        }
        AwsRole::Container { endpoint, token } => {
            let mut request = Request::builder();
            if let Some(token) = token {
                request = request.header(AUTHORIZATION, token.expose().trim());
            }
            let body = client.send(endpoint, request, String::new()).await?;
            Ok(parse_keys(endpoint, &body, SystemTime::now())?)
        }
        AwsRole::Instance(service) => fetch_for_instance(client, service).await,
    }
}

/// Uses version 2 of the metadata service (IMDSv2). It gets a session token, then the name of the
/// instance's role, and then that role's keys.
async fn fetch_for_instance(
    client: &TokenClient,
    service: &Endpoint,
) -> Result<(AuthData, Duration), FetchError> {
    let request =
        Request::builder().method(Method::PUT).header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let session = client.send(&service.join("/latest/api/token")?, request, String::new()).await?;
    client.hide_in_errors(&session);
    let request = || Request::builder().header("x-aws-ec2-metadata-token", session.trim());
    let roles = service.join("/latest/meta-data/iam/security-credentials/")?;
    let names = client.send(&roles, request(), String::new()).await;
    let names = names.map_err(|error| format!("cannot find the instance's role: {}", error.why))?;
    let name = names
        .split_whitespace()
        .next()
        .ok_or("the instance has no role; attach an instance profile")?;
    let endpoint = roles.join(&format!("/{name}"))?;
    let body = client.send(&endpoint, request(), String::new()).await?;
    Ok(parse_keys(&endpoint, &body, SystemTime::now())?)
}

/// Parses the keys and their lifetime, from the XML of STS or from the JSON of the other sources.
pub(super) fn parse_keys(
    endpoint: &Endpoint,
    body: &str,
    now: SystemTime,
) -> Result<(AuthData, Duration), String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let field = |name: &str| {
        let text = json[name].as_str().map(str::to_owned).or_else(|| xml_text(body, name));
        text.filter(|text| !text.is_empty())
            .ok_or_else(|| describe_missing_field(endpoint, body, name))
    };
    let key_id = field("AccessKeyId")?;
    let secret_key = field("SecretAccessKey")?;
    let session_token = field("Token").or_else(|_| field("SessionToken"))?;
    let expires = humantime::parse_rfc3339_weak(field("Expiration")?.trim_end_matches("+00:00"))
        .map_err(|_| {
            format!("the Expiration in the response of {endpoint} is not a time in UTC")
        })?;
    Ok((
        AuthData::aws(&key_id, &secret_key, Some(&session_token))?,
        expires.duration_since(now).unwrap_or(LIFETIME_IF_EXPIRED),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lifetime(body: &str) -> Result<u64, String> {
        let now = humantime::parse_rfc3339("2030-01-01T00:00:00Z").unwrap();
        parse_keys(&Endpoint::parse("http://agent.test").unwrap(), body, now)
            .map(|(_, lifetime)| lifetime.as_secs())
    }

    #[test]
    fn keys_last_until_their_expiration_or_for_a_minute_if_already_expired() {
        for (time, seconds) in [
            ("2030-01-01T01:00:00Z", 3600),
            ("2030-01-01T00:00:09.25+00:00", 9),
            ("2029-12-31T23:00:00Z", 60),
        ] {
            let body = format!(
                r#"{{"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "c", "Expiration": "{time}"}}"#
            );

            assert_eq!(lifetime(&body), Ok(seconds), "{time}");
        }
    }

    #[test]
    fn an_error_in_a_successful_response_is_quoted() {
        let error =
            lifetime(r#"{"Code": "AssumeRoleUnauthorizedAccess", "Message": "not trusted"}"#)
                .unwrap_err();

        assert!(
            error.ends_with("has no AccessKeyId; AssumeRoleUnauthorizedAccess: not trusted"),
            "{error}"
        );
    }
}
