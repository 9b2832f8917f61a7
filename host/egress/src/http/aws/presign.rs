//! Creates the tokens for IAM authentication to Amazon MSK (Kafka) and RDS. It does no I/O.
//!
//! Such a token is a presigned URL that is never requested. The client sends it in place of a
//! password, and the service checks its Signature Version 4.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use secrecy::{ExposeSecret as _, SecretString};
use sha2::{Digest as _, Sha256};

use super::sigv4::{canonical_query, mac};
use crate::credentials::AwsKeys;
use crate::http::percent;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(crate) const VALID_FOR: Duration = Duration::from_secs(900);

pub(crate) fn msk_token(keys: &AwsKeys, region: &str, now: SystemTime) -> SecretString {
    let host = format!("kafka.{region}.{}", aws_domain_of(region));
    let url = presigned(
        &host,
        &[("Action", "kafka-cluster:Connect")],
        keys,
        region,
        "kafka-cluster",
        now,
    );
    URL_SAFE_NO_PAD
        .encode(format!("https://{url}&User-Agent=outboxd%2F{}", env!("CARGO_PKG_VERSION")))
        .into()
}

/// Returns the password for `user` at the RDS database `server`, which is `host:port`.
pub(crate) fn rds_token(
    keys: &AwsKeys,
    region: &str,
    server: &str,
    user: &str,
    now: SystemTime,
) -> SecretString {
    presigned(server, &[("Action", "connect"), ("DBUser", user)], keys, region, "rds-db", now)
        .into()
}

/// Returns a presigned URL without its scheme.
fn presigned(
    host: &str,
    parameters: &[(&str, &str)],
    keys: &AwsKeys,
    region: &str,
    service: &str,
    now: SystemTime,
) -> String {
    let time = humantime::format_rfc3339_seconds(now).to_string().replace(['-', ':'], "");
    let date = &time[.."YYYYMMDD".len()];
    let scope = format!("{date}/{region}/{service}/aws4_request");
    let credential = format!("{}/{scope}", keys.key_id.expose_secret().trim());
    let expires = VALID_FOR.as_secs().to_string();
    let mut pairs = parameters.to_vec();
    pairs.extend([
        ("X-Amz-Algorithm", ALGORITHM),
        ("X-Amz-Credential", &credential),
        ("X-Amz-Date", &time),
        ("X-Amz-Expires", &expires),
        ("X-Amz-SignedHeaders", "host"),
    ]);
    pairs.extend(
        keys.session_token.as_ref().map(|token| ("X-Amz-Security-Token", token.expose_secret())),
    );
    let pair = |(name, value): (&str, &str)| {
        format!("{name}={}", percent::encoded(value.as_bytes(), b"-._~"))
    };
    let query = pairs.into_iter().map(pair).collect::<Vec<_>>().join("&");

    let hash = |text: &str| hex::encode(Sha256::digest(text));
    // The canonical request: method, path, query, headers, their names, and the empty body's hash.
    let request = format!("GET\n/\n{}\nhost:{host}\n\nhost\n{}", canonical_query(&query), hash(""));
    let secret = format!("AWS4{}", keys.secret_key.expose_secret().trim()).into_bytes();
    // The signing key is a chain of HMACs over the parts of the scope.
    let key = scope.split('/').fold(secret, |key, part| mac(&key, part));
    let signature =
        hex::encode(mac(&key, &format!("{ALGORITHM}\n{time}\n{scope}\n{}", hash(&request))));
    format!("{host}/?{query}&X-Amz-Signature={signature}")
}

/// Returns the domain of a region's services.
pub fn aws_domain_of(region: &str) -> &'static str {
    match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    }
}

/// The region in a name such as `b-1.shop.c2.kafka.eu-west-1.amazonaws.com` or
/// `db.x.eu-west-1.rds.amazonaws.com`.
pub fn aws_region_of(host: &str) -> Option<&str> {
    let subdomains = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu"]
        .iter()
        .find_map(|domain| host.strip_suffix(domain))?;
    let is_region = |label: &&str| {
        label.matches('-').count() >= 2 && label.ends_with(|char: char| char.is_ascii_digit())
    };
    subdomains.rsplit('.').take(2).find(is_region)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_is_read_from_the_names_of_aws() {
        for (host, region) in [
            ("b-1.shop-a-1.c2.kafka.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("boot-x.c1.kafka-serverless.us-gov-west-1.amazonaws.com", Some("us-gov-west-1")),
            ("shop-db-1.cluster-x.ap-south-2.rds.amazonaws.com", Some("ap-south-2")),
            ("shop.x.eusc-de-east-1.rds.amazonaws.eu", Some("eusc-de-east-1")),
            ("shop.x.rds.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("db.eu-west-1.example.com", None),
        ] {
            assert_eq!(aws_region_of(host), region, "{host}");
        }
    }
}
