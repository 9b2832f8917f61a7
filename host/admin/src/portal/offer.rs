//! What the portal's plugin offers to customers.

use outboxd_core::Routing;
use outboxd_plugin::Manifest;

use crate::operations::catalog::Catalog;

pub struct Offer {
    pub(super) manifest: Manifest,
    pub(super) routing: Routing,
}

impl Offer {
    /// Finds the portal's plugin among these, which is `wanted` or the only one with endpoints. The
    /// error is for the operator.
    pub fn choose(
        mut plugins: Vec<(String, Manifest)>,
        wanted: Option<&str>,
    ) -> Result<Offer, String> {
        plugins.retain(|(name, manifest)| {
            manifest.endpoints.is_some() && wanted.is_none_or(|wanted| wanted == name)
        });
        let Some((name, manifest)) = plugins.pop() else {
            return Err(match wanted {
                Some(name) => {
                    format!(
                        "portal.plugin is {name:?}, but no such plugin with endpoints has loaded"
                    )
                }
                None => {
                    r#"no plugin with endpoints has loaded; "outboxd doctor" lists mistakes"#.into()
                }
            });
        };
        if let Some((other, _)) = plugins.first() {
            return Err(format!("{other} and {name} have endpoints; name one in portal.plugin"));
        }
        let routing = manifest.routing(&name);
        if routing.catalog.0.is_empty() {
            return Err(format!(
                "plugin {name} has no event types; list them in endpoints.catalog"
            ));
        }
        Ok(Offer { manifest, routing })
    }

    pub fn catalog(&self) -> Catalog {
        Catalog::of(std::slice::from_ref(&self.routing))
    }
}
