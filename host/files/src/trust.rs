//! Restricts which plugins may be loaded, by pinned digests or minisign signatures.

use std::collections::BTreeMap;
use std::fmt;

use minisign_verify::{Error, PublicKey, Signature};

use crate::content::Content;
use crate::imports::{self, Import};

/// `[trust]` in `outboxd.toml`. By default, any file in the plugin folder may be loaded.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    /// The allowed digests by plugin name. `outboxd plugin check` prints a plugin's digest.
    pub pins: BTreeMap<String, Vec<String>>,
    /// Refuses plugins without a pin. Default false.
    pub require_pins: bool,
    /// Every plugin must carry a signature by this key, in `NAME.wasm.minisig` or
    /// `NAME.ts.minisig`. A built-in one needs a pin instead. Default: none.
    pub minisign_key: Option<MinisignKey>,
}

/// A public key as minisign writes it: the second line of `minisign.pub`.
#[derive(Clone, Debug)]
pub struct MinisignKey {
    text: String,
    key: PublicKey,
}

impl MinisignKey {
    /// Parses a key.
    pub fn parse(text: &str) -> Result<MinisignKey, String> {
        let key = PublicKey::from_base64(text).map_err(|_| {
            format!("{text:?} is not a minisign public key; use the second line of minisign.pub")
        })?;
        Ok(MinisignKey { text: text.into(), key })
    }
}

impl fmt::Display for MinisignKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Trust {
    /// Checks that the policy allows this content.
    pub fn admit(&self, name: &str, content: &Content) -> Result<(), String> {
        match self.pins.get(name) {
            Some(pins) if !pins.contains(&content.digest) => {
                return Err(format!(
                    "its digest {} is not among its pins in [trust.pins]",
                    content.digest
                ));
            }
            None if self.require_pins => {
                return Err("it has no pin, and [trust] require_pins is set; add its digest to [trust.pins]".into());
            }
            Some(_) | None => {}
        }
        match &self.minisign_key {
            // A built-in component has no file to sign. Without a pin, anyone who can write a
            // manifest could send messages and secrets elsewhere.
            Some(_) if content.is_built_in && self.pins.contains_key(name) => Ok(()),
            Some(_) if content.is_built_in => Err("its component is built in and cannot be signed, and [trust] minisign_key requires a signature; add its digest to [trust.pins]".into()),
            Some(MinisignKey { key, .. }) => check_signatures(key, name, content),
            None => Ok(()),
        }
    }
}

/// Checks the signature of a component, or those of a source file and of each file that it imports.
fn check_signatures(key: &PublicKey, name: &str, content: &Content) -> Result<(), String> {
    let signature = content.signature.as_deref();
    let Some(file) = &content.source_file else {
        return check_signature(
            key,
            &format!("{name}.wasm"),
            "component",
            &content.component,
            signature,
        );
    };
    // For a source file, `component` holds its text, and `code` holds the files that it imports.
    check_signature(key, file, "source file", &content.component, signature)?;
    imports::decode(&content.code).iter().try_for_each(|Import { path, text, signature }| {
        let checked =
            check_signature(key, path, "source file", text.as_bytes(), signature.as_deref());
        checked.map_err(|why| format!("its import {path}: {why}"))
    })
}

fn check_signature(
    key: &PublicKey,
    file: &str,
    kind_of_file: &str,
    bytes: &[u8],
    signature: Option<&str>,
) -> Result<(), String> {
    let file = format!("{file}.minisig");
    let Some(text) = signature else {
        return Err(format!(
            "it is not signed, and [trust] minisign_key requires a signature; put {file} beside it"
        ));
    };
    let signature = Signature::decode(text)
        .map_err(|error| format!("{file} is not a minisign signature: {error}"))?;
    // `true` also accepts the legacy signatures of `minisign -l`, which are plain Ed25519 over the
    // whole file.
    match key.verify(bytes, &signature, true) {
        Ok(()) => Ok(()),
        Err(Error::UnexpectedKeyId) => {
            Err(format!("{file} was signed with a different key than [trust] minisign_key"))
        }
        Err(error) => Err(format!("{file} does not match the {kind_of_file}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Made by minisign for a file that holds the word "test".
    const KEY: &str = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
    const SIGNATURE: &str = "untrusted comment: signature from minisign secret key
RUQf6LRCGA9i559r3g7V1qNyJDApGip8MfqcadIgT9CuhV3EMhHoN1mGTkUidF/z7SrlQgXdy8ofjb7bNJJylDOocrCo8KLzZwo=
trusted comment: timestamp:1633700835\tfile:test\tprehashed
wLMDjy9FLAuxZ3q4NlEvkgtyhrr0gtTu6KC4KBJdITbbOeAi1zBIYo0v4iTgt8jJpIidRJnp94ABQkJAgAooBQ==";

    fn content(component: &'static str, signature: Option<&str>) -> Content {
        Content::new(component.into(), None).signed(signature.map(str::to_owned))
    }

    #[test]
    fn by_default_everything_is_admitted() {
        assert_eq!(Trust::default().admit("shop", &content("test", None)), Ok(()));
    }

    #[test]
    fn a_pinned_plugin_must_match_a_digest_which_covers_its_manifest() {
        let first = content("first", None);
        let second = content("second", None);
        let pins = vec![first.digest.clone(), second.digest.clone()];
        let trust = Trust { pins: [("shop".into(), pins)].into(), ..Trust::default() };

        assert_eq!(trust.admit("shop", &first), Ok(()));
        assert_eq!(trust.admit("shop", &second), Ok(()));
        assert_eq!(trust.admit("other", &content("third", None)), Ok(()));
        let third = trust.admit("shop", &content("third", None)).unwrap_err();
        assert!(third.contains("not among its pins"), "{third}");
        let granted_more = Content::new("first".into(), Some("topics = [\"*\"]".into()));
        assert!(trust.admit("shop", &granted_more).is_err());
    }

    #[test]
    fn a_plugin_without_a_pin_is_refused_if_pins_are_required() {
        let trust = Trust { require_pins: true, ..Trust::default() };

        let error = trust.admit("shop", &content("test", None)).unwrap_err();

        assert!(error.contains("[trust.pins]"), "{error}");
    }

    #[test]
    fn only_signed_components_are_admitted_if_a_key_is_given() {
        let with_key = |key: &str| Trust {
            minisign_key: Some(MinisignKey::parse(key).unwrap()),
            ..Trust::default()
        };
        let trust = with_key(KEY);

        assert_eq!(trust.admit("shop", &content("test", Some(SIGNATURE))), Ok(()));
        for (trust, content, expected) in [
            (&trust, content("test", None), "put shop.wasm.minisig beside it"),
            (&trust, content("test", Some("nonsense")), "is not a minisign signature"),
            (&trust, content("tesT", Some(SIGNATURE)), "does not match the component"),
            (
                &with_key(&KEY.replace("RWQf", "RWQA")),
                content("test", Some(SIGNATURE)),
                "with a different key",
            ),
        ] {
            let error = trust.admit("shop", &content).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_built_in_component_needs_a_pin_instead_of_a_signature_and_the_pin_covers_its_manifest() {
        let built_in = |more: &str| {
            Content::new("".into(), Some(format!("component = \"builtin:print\"\n{more}")))
        };
        let pins = [("print".into(), vec![built_in("").digest])].into();
        let trust = Trust {
            pins,
            require_pins: false,
            minisign_key: Some(MinisignKey::parse(KEY).unwrap()),
        };

        assert_eq!(trust.admit("print", &built_in("")), Ok(()));
        assert!(trust.admit("print", &built_in("[grants]\nhosts = [\"*\"]")).is_err());
        assert!(trust.admit("other", &built_in("")).is_err());
    }

    #[test]
    fn a_source_file_needs_a_signature_of_its_own_bytes() {
        let trust =
            Trust { minisign_key: Some(MinisignKey::parse(KEY).unwrap()), ..Trust::default() };
        let admit = |text: &'static str, signature: Option<&str>| {
            trust.admit(
                "shop",
                &Content::of_source("shop.ts", text.into(), None)
                    .signed(signature.map(str::to_owned)),
            )
        };

        assert_eq!(admit("test", Some(SIGNATURE)), Ok(()));
        assert!(admit("test", None).unwrap_err().contains("put shop.ts.minisig beside it"));
        assert!(
            admit("tesT", Some(SIGNATURE)).unwrap_err().contains("does not match the source file")
        );
    }

    #[test]
    fn an_invalid_public_key_is_refused() {
        assert!(MinisignKey::parse("RWQf6LRC").unwrap_err().contains("not a minisign public key"));
        assert_eq!(MinisignKey::parse(KEY).unwrap().to_string(), KEY);
    }
}
