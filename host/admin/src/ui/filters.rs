//! What the forms that filter a list share: trimming what was typed, and finding the invalid field.

use axum::extract::Query;
use axum::http::Uri;
use outboxd_core::Routing;

use super::context::TYPED_FIELD;
use super::layout::link;
use crate::error::RequestError;
use crate::form::{Input, Mistake};
use crate::operations::filter::Terms;
use crate::query::Fields;

/// If the query was typed, returns the same URL without the spaces around its values.
pub fn trimmed_url(uri: &Uri) -> Option<String> {
    let Query(mut fields) = Query::<Fields>::try_from_uri(uri).ok()?;
    fields.take(TYPED_FIELD)?;
    let trimmed = fields
        .pairs()
        .map(|(name, value)| (name, Some(value.trim()).filter(|value| !value.is_empty())));
    Some(link(uri.path(), &Vec::from_iter(trimmed)))
}

/// Returns the input of a form with message filters, which is rejected if they are invalid.
pub fn input(fields: &Fields, plugins: &[Routing]) -> Result<Input, RequestError> {
    let terms = fields.terms();
    let Err(why) = terms.filter(plugins) else { return Ok(Input::of(fields)) };
    let fails_alone = |term: &(&str, &str)| {
        Terms::from_iter([*term]).filter(plugins).is_err_and(|own| own == why)
    };
    let mistake = match terms.pairs().find(fails_alone) {
        Some((name, _)) => Mistake::invalid(name)(why),
        None => RequestError::BadRequest(why).into(),
    };
    Input::rejected(fields, mistake)
}
