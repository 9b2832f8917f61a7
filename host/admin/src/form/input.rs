//! Renders a form's fields with what was typed, and with the error beside its field.

use axum::http::StatusCode;
use maud::{Html, html};
use outboxd_core::safe_text;

use crate::error::RequestError;
use crate::operations::format::sentence;
use crate::query::Fields;

/// Why a form was not accepted.
pub struct Mistake {
    /// The field that it is about, or `None` for the whole form.
    field: Option<String>,
    error: RequestError,
}

impl Mistake {
    pub fn of(field: &str, error: impl Into<RequestError>) -> Mistake {
        Mistake { field: Some(field.into()), error: error.into() }
    }

    /// Returns the function that turns a validation's error into a mistake in `field`.
    pub fn invalid(field: &str) -> impl FnOnce(String) -> Mistake {
        move |why| Mistake::of(field, RequestError::BadRequest(why))
    }

    pub fn into_error(self) -> RequestError {
        self.error
    }
}

impl<E: Into<RequestError>> From<E> for Mistake {
    fn from(error: E) -> Self {
        Mistake { field: None, error: error.into() }
    }
}

/// What a form's fields contain. By default, nothing has been typed.
#[derive(Default)]
pub struct Input {
    typed: Option<Fields>,
    mistake: Option<Mistake>,
}

impl Input {
    pub fn of(typed: &Fields) -> Input {
        Input { typed: Some(typed.clone()), mistake: None }
    }

    /// Fails if the mistake is the database's, which the user can't correct.
    pub fn rejected(typed: &Fields, mistake: Mistake) -> Result<Input, RequestError> {
        match mistake.error {
            RequestError::Store(_) => Err(mistake.error),
            _ => Ok(Input { typed: Some(typed.clone()), mistake: Some(mistake) }),
        }
    }

    pub fn is_rejected(&self) -> bool {
        self.mistake.is_some()
    }

    /// The status of the page that shows the form.
    pub fn status(&self) -> StatusCode {
        self.mistake.as_ref().map_or(StatusCode::OK, |mistake| mistake.error.status())
    }

    /// Returns what was typed into a field, or `initial` if the form is new.
    pub fn value<'a>(&'a self, name: &str, initial: &'a str) -> &'a str {
        self.typed.as_ref().map_or(initial, |typed| typed.get(name).unwrap_or_default())
    }

    /// Shows a field of one line.
    pub fn line(&self, label: &str, name: &str, initial: &str, placeholder: &str) -> Html {
        html! {
            label {
                (label) input name=(name) value=(self.value(name, initial)) placeholder=(placeholder) aria-invalid=[self.invalid(name)];
                (self.error(name))
            }
        }
    }

    /// Shows a field for a secret.
    pub fn password(&self, label: &str, name: &str, placeholder: &str) -> Html {
        html! {
            label {
                (label) input type="password" name=(name) value=(self.value(name, "")) placeholder=(placeholder)
                    autocomplete="new-password" aria-invalid=[self.invalid(name)];
                (self.error(name))
            }
        }
    }

    /// Shows a field of several lines, which contains `value`.
    pub fn area(&self, label: &str, name: &str, value: &str, rows: u32) -> Html {
        html! {
            label.wide {
                (label) textarea name=(name) rows=(rows) spellcheck="false" aria-invalid=[self.invalid(name)] { (value) }
                (self.error(name))
            }
        }
    }

    pub fn checkbox(&self, label: &str, name: &str) -> Html {
        html! {
            label.check {
                input type="checkbox" name=(name) value="true" checked[!self.value(name, "").is_empty()] aria-invalid=[self.invalid(name)];
                (label) (self.error(name))
            }
        }
    }

    /// Shows the error of a field, if it has one.
    pub fn error(&self, name: &str) -> Html {
        self.error_of(Some(name))
    }

    /// Shows an error that is about no single field.
    pub fn form_error(&self) -> Html {
        self.error_of(None)
    }

    /// Returns the value of a field's attribute `aria-invalid`.
    pub fn invalid(&self, name: &str) -> Option<&'static str> {
        self.mistake_in(Some(name)).map(|_| "true")
    }

    fn error_of(&self, field: Option<&str>) -> Html {
        html! {
            @if let Some(mistake) = self.mistake_in(field) {
                span.mistake role="alert" { bdi { (safe_text(&sentence(&mistake.error.text()), 1000)) "." } }
            }
        }
    }

    fn mistake_in(&self, field: Option<&str>) -> Option<&Mistake> {
        self.mistake.as_ref().filter(|mistake| mistake.field.as_deref() == field)
    }
}
