//! Seals an endpoint's URL, header values and secrets with AES-256-GCM, and opens them.
//!
//! One ciphertext holds them all. The columns `url` and `headers` then have masks, and `secret` is
//! empty. The SQL routines have no key, and write plain values into those columns as they always
//! do. So when a row is opened, a plain value wins over the sealed one, and a mask stands for the
//! sealed one. A row is therefore correct at every moment, whether or not it has been sealed again.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use outboxd_core::endpoint_rules::{MASK, has_mask};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest as _, Sha256};

const KEY_BYTES: usize = 32;

const UNAVAILABLE: &str = "a key in endpoint_keys is unreadable or missing on this machine; run this where the relay's keys are, or use the admin API";

const UNDECIDED: &str = "customer endpoints need endpoint_keys in outboxd.toml, or a dump shows their secrets; make a key with \"outboxd endpoints generate-key FILE\", or write endpoint_keys = [] to store them unencrypted";

/// The setting `endpoint_keys`. The first key seals, and all of them open.
#[derive(Clone, Default)]
pub struct EndpointKeys(State);

#[derive(Clone, Default)]
enum State {
    #[default]
    None,
    /// The configuration doesn't say whether to seal, so no secret may be stored.
    Undecided,
    /// The configuration names keys that this machine lacks.
    Unavailable,
    Loaded {
        keys: Arc<[Key]>,
        mask_url: fn(&str) -> String,
    },
}

struct Key {
    /// A short digest of the key, which is stored with what it has sealed.
    id: String,
    cipher: LessSafeKey,
}

/// Which endpoints are rewritten, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sealing {
    /// Seals those with a plain value. So relays whose first keys differ don't undo each other.
    Plain,
    /// Also seals those of other keys with the first key.
    Reseal,
    /// Stores all values unencrypted.
    Unseal,
}

/// The result of rewriting some endpoints.
#[derive(Clone, Debug, Default)]
pub struct SealedPage {
    pub changed: u64,
    /// The endpoints that were locked, or were changed at the same time.
    pub skipped: u64,
    /// Why some endpoints could not be opened.
    pub errors: Vec<String>,
    /// The ID after which to continue. `None` at the end.
    pub next: Option<String>,
}

/// How many endpoints need a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The key's ID, or `None` for the endpoints that were never sealed.
    pub key: Option<String>,
    pub endpoints: u64,
    /// Those among them that have a plain value.
    pub plain: u64,
}

/// The values of an endpoint that may be credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Secrets {
    pub url: String,
    pub headers: BTreeMap<String, String>,
    pub secret: String,
    pub previous_secret: Option<String>,
    pub previous_secret_expires_at_ms: Option<i64>,
    /// The secrets before the previous one, newest first.
    #[serde(default)]
    pub older_secrets: Vec<OldSecret>,
}

/// A secret that was replaced. In a column of a sealed row, `None` stands for the sealed old secret
/// with that expiry, and an empty string for the sealed current one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OldSecret {
    pub secret: Option<String>,
    pub expires_at_ms: i64,
}

impl Secrets {
    /// Returns the old secrets that still sign at this time, newest first.
    pub(crate) fn old_secrets_at(&self, now_ms: i64) -> impl Iterator<Item = OldSecret> {
        let previous = self
            .previous_secret_expires_at_ms
            .map(|expires_at_ms| OldSecret { secret: self.previous_secret.clone(), expires_at_ms });
        let all = previous.into_iter().chain(self.older_secrets.iter().cloned());
        all.filter(move |old| old.expires_at_ms > now_ms)
    }

    /// Whether a column still stands for a sealed value.
    fn has_mask_at(&self, now_ms: i64) -> bool {
        has_mask(&self.url)
            || self.headers.values().any(|value| value == MASK)
            || self.secret.is_empty()
            || self.old_secrets_at(now_ms).any(|old| old.secret.is_none_or(|it| it.is_empty()))
    }
}

/// [`Secrets`] as a row stores them.
#[derive(Clone)]
pub(crate) struct StoredSecrets {
    /// The plain columns, each with a value or a mask.
    pub columns: Secrets,
    pub sealed: Option<Sealed>,
}

#[derive(Clone)]
pub(crate) struct Sealed {
    /// The ID of the key.
    pub key: String,
    /// The nonce, the ciphertext and the tag, in base64.
    pub text: String,
}

/// What is encrypted. This is stored data, so its format must stay readable.
#[derive(Serialize, Deserialize)]
struct Plaintext {
    /// What was written into the column `url`. The rules for masking may change later.
    masked_url: String,
    secrets: Secrets,
}

/// The endpoint that a ciphertext is bound to, so that it can't be copied to another.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub tenant: &'a str,
    pub id: &'a str,
}

impl Owner<'_> {
    fn associated_data(self) -> Aad<String> {
        Aad::from(json!([self.tenant, self.id]).to_string())
    }
}

impl EndpointKeys {
    /// Returns a new key, in the form that [`EndpointKeys::parse`] reads.
    pub fn generate() -> Result<String, String> {
        Ok(BASE64_STANDARD.encode(random::<KEY_BYTES>()?))
    }

    /// `mask_url` returns what stays readable of a sealed URL. The error quotes no key.
    pub fn parse<'a>(
        texts: impl IntoIterator<Item = &'a str>,
        mask_url: fn(&str) -> String,
    ) -> Result<EndpointKeys, String> {
        let parse = |(text, number): (&str, usize)| {
            let bytes = BASE64_STANDARD.decode(text.trim()).unwrap_or_default();
            let key = UnboundKey::new(&AES_256_GCM, &bytes).map_err(|_| {
                format!("key {number} is not {KEY_BYTES} bytes in base64; make one with \"outboxd endpoints generate-key\"")
            })?;
            let digest = Sha256::new().chain_update("endpoint key").chain_update(&bytes).finalize();
            let id = digest[..6].iter().map(|byte| format!("{byte:02x}")).collect();
            Ok(Key { id, cipher: LessSafeKey::new(key) })
        };
        let keys: Arc<[Key]> =
            texts.into_iter().zip(1..).map(parse).collect::<Result<_, String>>()?;
        Ok(EndpointKeys(if keys.is_empty() {
            State::None
        } else {
            State::Loaded { keys, mask_url }
        }))
    }

    /// Stands for keys that are configured, but missing here. Nothing can be sealed or opened.
    pub fn unavailable() -> EndpointKeys {
        EndpointKeys(State::Unavailable)
    }

    /// Stands for a configuration that must set `endpoint_keys` before it can have endpoints.
    pub fn undecided() -> EndpointKeys {
        EndpointKeys(State::Undecided)
    }

    pub fn require_decided(&self) -> Result<(), String> {
        if matches!(self.0, State::Undecided) { Err(UNDECIDED.into()) } else { Ok(()) }
    }

    pub fn is_unavailable(&self) -> bool {
        matches!(self.0, State::Unavailable)
    }

    /// The IDs of the keys, starting with the one that seals.
    pub fn ids(&self) -> Vec<&str> {
        self.keys().iter().map(|key| key.id.as_str()).collect()
    }

    /// Returns the ID of the key that seals, or why there is none.
    pub fn first_id(&self) -> Result<&str, String> {
        match &self.0 {
            State::None | State::Undecided => {
                Err("endpoint_keys is not set in outboxd.toml".into())
            }
            State::Unavailable => Err(UNAVAILABLE.into()),
            State::Loaded { keys, .. } => Ok(&keys[0].id),
        }
    }

    fn keys(&self) -> &[Key] {
        match &self.0 {
            State::Loaded { keys, .. } => keys,
            State::None | State::Undecided | State::Unavailable => &[],
        }
    }

    /// Returns what to store. Without keys, that is the plain values.
    pub(crate) fn seal(&self, owner: Owner<'_>, secrets: Secrets) -> Result<StoredSecrets, String> {
        let (key, mask_url) = match &self.0 {
            State::None => return Ok(StoredSecrets::plain(secrets)),
            State::Undecided => return Err(UNDECIDED.into()),
            State::Unavailable => return Err(UNAVAILABLE.into()),
            State::Loaded { keys, mask_url } => (&keys[0], mask_url),
        };
        let columns = Secrets {
            url: mask_url(&secrets.url),
            headers: secrets.headers.keys().map(|name| (name.clone(), MASK.into())).collect(),
            secret: String::new(),
            previous_secret: None,
            previous_secret_expires_at_ms: secrets.previous_secret_expires_at_ms,
            older_secrets: (secrets.older_secrets.iter())
                .map(|old| OldSecret { secret: None, ..*old })
                .collect(),
        };
        let plaintext = Plaintext { masked_url: columns.url.clone(), secrets };
        let mut bytes = json!(plaintext).to_string().into_bytes();
        let nonce = random::<NONCE_LEN>()?;
        key.cipher
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                owner.associated_data(),
                &mut bytes,
            )
            .map_err(|_| "the endpoint is too large to seal")?;
        let text = BASE64_STANDARD.encode([&nonce[..], &bytes].concat());
        Ok(StoredSecrets { columns, sealed: Some(Sealed { key: key.id.clone(), text }) })
    }

    /// Returns an endpoint's current values. Once all of them have been replaced, that needs no
    /// key, which is how an endpoint is repaired if its key is lost.
    pub(crate) fn open(
        &self,
        owner: Owner<'_>,
        StoredSecrets { columns, sealed }: &StoredSecrets,
        now_ms: i64,
    ) -> Result<Secrets, String> {
        match sealed.as_ref().map(|sealed| self.decrypt(owner, sealed)) {
            Some(Ok(plaintext)) => Ok(plaintext.updated_by(columns.clone())),
            Some(Err(error)) if columns.has_mask_at(now_ms) => Err(error),
            Some(Err(_)) | None => Ok(columns.clone()),
        }
    }

    fn decrypt(&self, owner: Owner<'_>, sealed: &Sealed) -> Result<Plaintext, String> {
        if self.is_unavailable() {
            return Err(UNAVAILABLE.into());
        }
        let id = owner.id;
        let Some(key) = self.keys().iter().find(|key| key.id == sealed.key) else {
            return Err(format!(
                "endpoint {id:?} is sealed with the key {:?}, which is not in endpoint_keys of outboxd.toml",
                sealed.key
            ));
        };
        let decrypt = || -> Option<Plaintext> {
            let mut bytes = BASE64_STANDARD.decode(&sealed.text).ok()?;
            let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let plaintext = key.cipher.open_in_place(nonce, owner.associated_data(), rest).ok()?;
            serde_json::from_slice(plaintext).ok()
        };
        decrypt().ok_or_else(|| {
            format!("the sealed secrets of endpoint {id:?} are damaged, or belong to another ID or tenant")
        })
    }
}

impl StoredSecrets {
    pub(crate) fn plain(columns: Secrets) -> StoredSecrets {
        StoredSecrets { columns, sealed: None }
    }
}

impl Plaintext {
    /// Applies what the routines have written into the plain columns since the row was sealed.
    fn updated_by(self, mut columns: Secrets) -> Secrets {
        let Plaintext { masked_url, secrets: mut sealed } = self;
        if columns.url == masked_url {
            columns.url = std::mem::take(&mut sealed.url);
        }
        for (name, value) in columns.headers.iter_mut().filter(|(_, value)| *value == MASK) {
            if let Some(sealed_value) = sealed.headers.remove(name) {
                *value = sealed_value;
            }
        }
        // A rotation moves `secret` to `previous_secret`, so an empty one there is the sealed
        // secret. The routine could not compare the new secret with that, so it is done here.
        let is_rotated_once = columns.previous_secret.as_deref() == Some("");
        if columns.secret.is_empty() || (is_rotated_once && columns.secret == sealed.secret) {
            return Secrets { url: columns.url, headers: columns.headers, ..sealed };
        }
        let sealed_old = Vec::from_iter(sealed.old_secrets_at(i64::MIN));
        let unmask = |old: OldSecret| match old.secret.as_deref() {
            None => sealed_old
                .iter()
                .filter(|it| it.expires_at_ms == old.expires_at_ms)
                .cloned()
                .collect(),
            Some("") => vec![OldSecret { secret: Some(sealed.secret.clone()), ..old }],
            Some(_) => vec![old],
        };
        columns.older_secrets = columns.older_secrets.into_iter().flat_map(unmask).collect();
        if is_rotated_once {
            columns.previous_secret = Some(sealed.secret);
        }
        columns
    }
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], String> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| "the system's random source has failed")?;
    Ok(bytes)
}

/// Shows only the keys' IDs.
impl fmt::Debug for EndpointKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}
