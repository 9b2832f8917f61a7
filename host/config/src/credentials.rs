//! Reads `[credentials]`, the named ways to authenticate that the relay applies to requests.
//!
//! Each entry has one key that names its kind, such as `bearer` or `oauth2`. The kind decides which
//! other keys are allowed. An entry can also have a client certificate, or only that.

use std::collections::BTreeMap;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::toml_reader::Reader;
use outboxd_egress::SecretValue;
use outboxd_egress::credentials::{
    ALGORITHMS, Assertion, AwsRole, ClientAuth, CredentialOptions, Endpoint, Google, GoogleAccount,
    Identity, Method, OAuth2,
};

use super::environment::Environment;
use super::secret::{ReadSecret, with_file_path};

const KINDS: [&str; 5] = ["bearer", "basic", "oauth2", "aws", "google"];
/// The fields of a token request that hold secrets, and so must not be written into the
/// configuration.
const SECRET_PARAMS: [&str; 4] = ["client_secret", "client_assertion", "password", "refresh_token"];

/// What reading `[credentials]` needs from outside that section.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) environment: &'a Environment,
    pub(super) read_secret: ReadSecret,
    /// Whether every variable and file must be on this machine. Otherwise an incomplete credential
    /// is left out.
    pub(super) must_be_complete: bool,
}

pub(super) fn credentials(
    reader: &Reader,
    context: Context<'_>,
) -> BTreeMap<String, CredentialOptions> {
    let read = |name: String| {
        if !reader.is_table(&name) {
            // `Reader::table` would quote the value in its error, and it may be the secret.
            reader.skip(&name);
            reader.error(&name, r#"must be a table, such as { bearer = { env = "NAME" } }"#);
            return None;
        }
        let entry = Entry { reader: reader.table(&name)?, context };
        let kinds: Vec<&str> = KINDS.into_iter().filter(|kind| entry.reader.has(kind)).collect();
        let has_nothing = kinds.is_empty() && !entry.reader.has("certificate");
        if kinds.len() > 1 || has_nothing {
            entry.skip_all();
            reader.error(
                &name,
                format!("must have exactly one of {}, or a certificate", KINDS.join(", ")),
            );
            return None;
        }
        let options = entry.options(kinds.first().copied())?;
        if context.must_be_complete {
            options.check().map_err(|why| reader.error(&name, why)).ok()?;
        }
        Some((name, options))
    };
    reader.keys().into_iter().filter_map(read).collect()
}

/// One entry of `[credentials]`.
///
/// A method returns `None` if a value is invalid or unavailable, and records any error on the
/// reader. Optional values are therefore `Option<Option<T>>`, where `Some(None)` means that the key
/// is absent. Each method reads all of its keys before it applies `?`, because a key that was never
/// read is reported as unknown.
struct Entry<'a> {
    reader: Reader,
    context: Context<'a>,
}

impl Entry<'_> {
    fn options(&self, kind: Option<&str>) -> Option<CredentialOptions> {
        let identity = self.identity();
        let method = match kind {
            None => None,
            Some("bearer") => Some(Method::Bearer(self.secret("bearer")?)),
            Some("basic") => Some(self.basic()?),
            Some("oauth2") => Some(Method::OAuth2(self.oauth2()?)),
            Some("aws") => Some(self.aws()?),
            Some(_) => Some(Method::Google(self.google()?)),
        };
        Some(CredentialOptions { method, identity: identity? })
    }

    /// Reads the client certificate and its private key.
    fn identity(&self) -> Option<Option<Identity>> {
        if self.reader.has("certificate") != self.reader.has("key") {
            self.reader.error("certificate", "and key go together; write both");
        }
        let certificate = self.optional_secret("certificate");
        let key = self.optional_secret("key");
        match (certificate?, key?) {
            (Some(certificate), Some(key)) => Some(Some(Identity { certificate, key })),
            _ => Some(None),
        }
    }

    /// Reads basic authentication. The user may be a secret too, because some services take their
    /// API key as the user, without a password.
    fn basic(&self) -> Option<Method> {
        let password = self.optional_secret("password");
        // A secret is written as a table: `{ env = "NAME" }` or `{ file = "PATH" }`.
        let is_user_secret = self.reader.is_table("basic");
        if is_user_secret {
            return Some(Method::Basic { user: self.secret("basic")?, password: password? });
        }
        let user = self.reader.string("basic")?;
        if user.contains(':') {
            self.reader.error(
                "basic",
                "must be only the user, without a colon; put the rest into password",
            );
        } else if !self.reader.has("password") {
            let why =
                r#"is required; if the user is the secret, write basic = { env = "NAME" } instead"#;
            self.reader.error("password", why);
        }
        Some(Method::Basic {
            user: SecretValue { value: user.into(), file: None },
            password: password?,
        })
    }

    fn oauth2(&self) -> Option<OAuth2> {
        let endpoint = self.optional_endpoint("oauth2");
        let client_id = self.reader.string("client_id");
        self.require("client_id");
        let mut params = self.reader.map("params").unwrap_or_default();
        if let Some(scope) = self.reader.string("scope") {
            params.insert("scope".into(), scope);
        }
        if let Some(name) = SECRET_PARAMS.iter().find(|name| params.contains_key(**name)) {
            self.reader.error("params", format!("must not contain the secret {name:?}"));
        }
        let client_auth = self.client_auth()?;
        // The key `oauth2` names this kind, so the endpoint can be invalid but is never absent.
        Some(OAuth2 { endpoint: endpoint??, client_id: client_id?, client_auth, params })
    }

    /// Reads how an OAuth2 client proves its identity to the token endpoint.
    fn client_auth(&self) -> Option<ClientAuth> {
        let reader = &self.reader;
        match ["client_secret", "private_key", "client_assertion"].map(|key| reader.has(key)) {
            [true, false, false] => match reader.word("client_auth", &["header", "form"]) {
                Some("form") => self.secret("client_secret").map(ClientAuth::SecretInForm),
                _ => self.secret("client_secret").map(ClientAuth::SecretInHeader),
            },
            [false, true, false] => Some(ClientAuth::Assertion(Assertion {
                key_id: reader.string("key_id"),
                algorithm: reader.word("algorithm", &ALGORITHMS),
                audience: reader.string("assertion_audience"),
                private_key: self.secret("private_key")?,
            })),
            [false, false, true] => {
                self.secret("client_assertion").map(ClientAuth::IssuedAssertion)
            }
            [false, false, false] if reader.has("certificate") => Some(ClientAuth::Certificate),
            _ => {
                self.skip_all();
                reader.error(
                    "oauth2",
                    "requires exactly one of client_secret, private_key and client_assertion",
                );
                None
            }
        }
    }

    fn google(&self) -> Option<Google> {
        let scope = self.reader.string("scope");
        let audience = self.reader.string("audience");
        let endpoint = self.optional_endpoint("endpoint");
        let has_key_file = self.reader.is_table("google");
        // A key file needs exactly one of the two. The instance's account may also have neither.
        let has_both = scope.is_some() && audience.is_some();
        let has_neither = scope.is_none() && audience.is_none();
        if has_both || (has_key_file && has_neither) {
            self.reader.error(
                "google",
                "requires either scope, for an access token, or audience, for an ID token",
            );
        }
        let account = if has_key_file {
            let subject = self.reader.string("subject");
            GoogleAccount::Key { file: self.secret("google")?, endpoint: endpoint?, subject }
        } else if self.reader.string("google")? == "instance" {
            GoogleAccount::Instance(
                endpoint?.or_else(|| self.default_endpoint("http://metadata.google.internal"))?,
            )
        } else {
            self.reader
                .error("google", r#"must be a key file, as in { file = "PATH" }, or "instance""#);
            return None;
        };
        Some(Google { account, scope, audience })
    }

    /// Reads AWS access keys, or where to get a role's temporary ones.
    fn aws(&self) -> Option<Method> {
        let role = match self.reader.word("aws", &["keys", "web-identity", "container", "instance"])
        {
            Some("keys") => return self.aws_keys(),
            Some("web-identity") => self.web_identity(),
            Some("container") => self.container(),
            // The remaining word is "instance", which uses the metadata service of EC2.
            Some(_) => {
                let address = self.env_var("AWS_EC2_METADATA_SERVICE_ENDPOINT");
                let fallback = || {
                    self.default_endpoint(address.as_deref().unwrap_or("http://169.254.169.254"))
                };
                self.optional_endpoint("endpoint")?.or_else(fallback).map(AwsRole::Instance)
            }
            None => {
                self.skip_all();
                None
            }
        };
        role.map(Method::AwsRole)
    }

    fn aws_keys(&self) -> Option<Method> {
        let key_id = self.secret("access_key_id");
        let secret_key = self.secret("secret_access_key");
        let session_token = self.optional_secret("session_token")?;
        Some(Method::AwsKeys { key_id: key_id?, secret_key: secret_key?, session_token })
    }

    fn web_identity(&self) -> Option<AwsRole> {
        let setting = |key, variable| self.reader.string(key).or_else(|| self.env_var(variable));
        let role_arn = setting("role_arn", "AWS_ROLE_ARN")
            .or_else(|| self.missing("role_arn", "AWS_ROLE_ARN"));
        let session_name =
            setting("session_name", "AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "outboxd".into());
        let sts = match setting("region", "AWS_REGION") {
            Some(region) => {
                format!("https://sts.{region}.{}", outboxd_egress::aws_domain_of(&region))
            }
            None => "https://sts.amazonaws.com".into(),
        };
        let token = self.optional_token("AWS_WEB_IDENTITY_TOKEN_FILE");
        let endpoint =
            self.optional_endpoint("endpoint")?.or_else(|| self.default_endpoint(&sts))?;
        let token = token?.or_else(|| self.missing("token", "AWS_WEB_IDENTITY_TOKEN_FILE"))?;
        Some(AwsRole::WebIdentity { endpoint, role_arn: role_arn?, session_name, token })
    }

    fn container(&self) -> Option<AwsRole> {
        let token = self.optional_token("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let endpoint =
            self.optional_endpoint("endpoint")?.or_else(|| self.default_container_endpoint())?;
        let token = token?;
        let token_from_variable = self
            .env_var("AWS_CONTAINER_AUTHORIZATION_TOKEN")
            .map(|value| register_for_redaction(SecretValue { value: value.into(), file: None }));
        Some(AwsRole::Container { endpoint, token: token.or(token_from_variable) })
    }

    /// Returns the endpoint that the container platform names in an environment variable.
    fn default_container_endpoint(&self) -> Option<Endpoint> {
        const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
        let url = match self.env_var("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            // This is the fixed address at which ECS serves credentials.
            Some(path) => format!("http://169.254.170.2/{}", path.trim_start_matches('/')),
            None => self.env_var(FULL_URI).or_else(|| self.missing("endpoint", FULL_URI))?,
        };
        self.default_endpoint(&url)
    }

    /// Reads the key `token`. Without that key, it reads the file whose path is in the environment
    /// variable `variable`, which the cloud platform sets.
    fn optional_token(&self, variable: &str) -> Option<Option<SecretValue>> {
        let path = match self.env_var(variable) {
            Some(path) if !self.reader.has("token") => path,
            _ => return self.optional_secret("token"),
        };
        match input::text_file(&path, SETTINGS_BYTES_MAX) {
            Ok(text) => {
                let value = text.trim_end_matches(['\r', '\n']).into();
                Some(Some(register_for_redaction(SecretValue { value, file: Some(path.into()) })))
            }
            Err(error) => {
                self.incomplete("token", format!("cannot read {path:?}, from {variable}: {error}"))
            }
        }
    }

    /// Reads a required secret.
    fn secret(&self, key: &str) -> Option<SecretValue> {
        self.require(key);
        self.optional_secret(key)?
    }

    /// Returns `Some(None)` if the key is absent, and `None` if its value cannot be read.
    fn optional_secret(&self, key: &str) -> Option<Option<SecretValue>> {
        let value = (self.context.read_secret)(&self.reader, key, self.context.environment);
        match value {
            Some(value) => {
                Some(Some(register_for_redaction(with_file_path(&self.reader, key, value))))
            }
            None if self.reader.has(key) => None,
            None => Some(None),
        }
    }

    /// Returns `Some(None)` if the key is absent. An invalid URL never falls back to a default
    /// address.
    fn optional_endpoint(&self, key: &str) -> Option<Option<Endpoint>> {
        match self.reader.string(key) {
            Some(text) => {
                Endpoint::parse(&text).map_err(|why| self.reader.error(key, why)).ok().map(Some)
            }
            None if self.reader.has(key) => None,
            None => Some(None),
        }
    }

    /// Parses the URL that is used when the key `endpoint` is absent.
    fn default_endpoint(&self, url: &str) -> Option<Endpoint> {
        match Endpoint::parse(url) {
            Ok(endpoint) => Some(endpoint),
            Err(why) => self.incomplete("endpoint", format!("its default is invalid: {why}")),
        }
    }

    /// Returns an environment variable, unless it is empty.
    fn env_var(&self, name: &str) -> Option<String> {
        self.context.environment.get(name).filter(|value| !value.is_empty())
    }

    fn require(&self, key: &str) {
        if !self.reader.has(key) {
            self.reader.error(key, "is required");
        }
    }

    /// Handles a setting that is neither in `key` nor in the environment variable `variable`.
    fn missing<T>(&self, key: &str, variable: &str) -> Option<T> {
        self.incomplete(key, format!("is required, because {variable} is not set"))
    }

    /// Returns `None`, which leaves the credential out. That is an error only if the command needs
    /// every credential.
    fn incomplete<T>(&self, key: &str, why: String) -> Option<T> {
        if self.context.must_be_complete {
            self.reader.error(key, why);
        }
        None
    }

    fn skip_all(&self) {
        self.reader.keys().iter().for_each(|key| self.reader.skip(key));
    }
}

/// Registers a secret for redaction, so that it does not appear in logs or errors.
fn register_for_redaction(secret: SecretValue) -> SecretValue {
    secret.redact();
    secret
}

#[cfg(test)]
mod tests {
    use super::super::secret::secret;
    use super::*;

    /// Reads one entry, in which `$` stands for a secret, and returns its description or its
    /// errors. No token is fetched.
    fn read(entry: &str, variables: &[(&str, &str)]) -> String {
        let variables = variables.iter().chain(&[("S", "s3cret-canary")]);
        let environment =
            variables.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let reader =
            Reader::parse("f", &format!("c = {}", entry.replace('$', "{ env = 'S' }"))).unwrap();
        let read = credentials(
            &reader,
            Context { environment: &environment, read_secret: secret, must_be_complete: true },
        );
        match reader.finish() {
            Ok(()) => read["c"].to_string(),
            Err(errors) => errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"),
        }
    }

    #[test]
    fn each_mistake_is_reported_in_one_line_without_the_secret() {
        let client = "oauth2 = 'https://a.test/token', client_id = 'shop'";
        for (entry, expected) in [
            ("'s3cret-canary'".to_owned(), "must be a table"),
            ("{ bearer = 's3cret-canary' }".into(), "must not hold the secret itself"),
            ("{ bearer = $, basic = 'a' }".into(), "exactly one of bearer"),
            ("{ baerer = $ }".into(), "exactly one of bearer"),
            ("{ bearer = $, scope = 'a' }".into(), "unknown key \"scope\""),
            ("{ basic = 'a:s3cret-canary' }".into(), "without a colon"),
            ("{ basic = 'a' }".into(), "password: is required"),
            (format!("{{ {client} }}"), "exactly one of client_secret"),
            (format!("{{ {client}, private_key = $ }}"), "contains no private key"),
            (
                format!("{{ {client}, client_secret = $, params = {{ password = 'a' }} }}"),
                "must not contain",
            ),
            (
                "{ oauth2 = 'a.test/token', client_id = 'a', client_secret = $ }".into(),
                "is not a URL",
            ),
            ("{ oauth2 = 'https://a.test', client_secret = $ }".into(), "client_id: is required"),
            ("{ aws = 'auto', region = 'a' }".into(), "is not one of"),
            ("{ aws = 'keys', access_key_id = $ }".into(), "secret_access_key: is required"),
            ("{ aws = 'web-identity', token = $ }".into(), "AWS_ROLE_ARN is not set"),
            ("{ aws = 'container' }".into(), "FULL_URI is not set"),
            ("{ aws = 'instance', endpoint = '127.0.0.1' }".into(), "is not a URL"),
            ("{ google = $, scope = 'a' }".into(), "not the JSON key file"),
            ("{ google = 'key.json' }".into(), "must be a key file"),
            ("{ certificate = $ }".into(), "go together"),
        ] {
            let error = read(&entry, &[]);

            assert!(
                error.contains(expected) && !error.contains(['\n']) && !error.contains("canary"),
                "{entry}: {error}"
            );
        }
    }

    #[test]
    fn a_role_takes_its_settings_from_the_variables_of_its_platform() {
        let web = [("AWS_ROLE_ARN", "arn:r"), ("AWS_REGION", "eu-west-1")];
        let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:9/v1")];
        let instance = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:9/")];

        assert_eq!(
            read("{ aws = 'web-identity', token = $ }", &web),
            "AWS role \"arn:r\" from https://sts.eu-west-1.amazonaws.com"
        );
        assert_eq!(
            read("{ aws = 'container' }", &container),
            "AWS container role from http://127.0.0.1:9"
        );
        assert_eq!(
            read("{ aws = 'instance' }", &instance),
            "AWS instance role from http://127.0.0.1:9"
        );
    }
}
