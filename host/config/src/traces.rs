//! Reads the key `traces`, which exports spans to an OpenTelemetry collector.
//!
//! The standard `OTEL_*` variables can name the collector or turn the export off. They never turn
//! it on, because platforms set them for every process.

use outboxd_base::toml_reader::Reader;

use crate::environment::Environment;

const ENDPOINT_VARIABLES: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
const ENDPOINT_DEFAULT: &str = "http://localhost:4318";

/// Returns the collector's URL, or `None` if no spans are exported.
pub(crate) fn collector(reader: &Reader, environment: &Environment) -> Option<String> {
    let variable = |name| environment.get(name).filter(|value| !value.is_empty());
    let is_set_to = |name, word: &str| {
        variable(name).is_some_and(|value| value.trim().eq_ignore_ascii_case(word))
    };
    let is_disabled =
        is_set_to("OTEL_SDK_DISABLED", "true") || is_set_to("OTEL_TRACES_EXPORTER", "none");
    // The key is either the address, or `true` to take it from a variable. An error then names
    // that variable in its prefix.
    let (error_prefix, address) = if reader.is_string("traces") {
        (String::new(), reader.string("traces")?)
    } else if reader.bool("traces")? && !is_disabled {
        let found = ENDPOINT_VARIABLES
            .into_iter()
            .find_map(|name| Some((format!("{name}: "), variable(name)?)));
        found.unwrap_or_else(|| (String::new(), ENDPOINT_DEFAULT.into()))
    } else {
        return None;
    };
    if let Err(why) = check_address(&address) {
        reader.error("traces", error_prefix + &why);
        return None;
    }
    if !cfg!(feature = "otel") {
        reader.error(
            "traces",
            "needs an outboxd that was built with its feature \"otel\"; remove the key",
        );
    }
    (!is_disabled).then_some(address)
}

fn check_address(address: &str) -> Result<(), String> {
    if address.contains('@') {
        // The error does not quote the address, which may hold a password.
        return Err("must not contain a user or a password; put credentials into OTEL_EXPORTER_OTLP_HEADERS".into());
    }
    let is_valid = address.parse::<http::Uri>().is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri.host().is_some_and(|host| !host.is_empty())
    });
    if !is_valid {
        return Err(format!(
            "{address:?} is not the address of a collector; write one such as \"http://127.0.0.1:4318\""
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_name_the_collector_or_disable_it_but_never_enable_it() {
        let general = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://general");
        let specific = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://own/spans");
        for (text, variables, expected) in [
            ("", &[general][..], None),
            ("traces = false", &[general], None),
            ("traces = true", &[], Some(ENDPOINT_DEFAULT)),
            ("traces = true", &[general, (specific.0, "")], Some(general.1)),
            ("traces = true", &[general, specific], Some(specific.1)),
            (
                "traces = 'http://file'",
                &[general, ("OTEL_SDK_DISABLED", "false")],
                Some("http://file"),
            ),
            ("traces = 'http://file'", &[("OTEL_SDK_DISABLED", "TRUE")], None),
            ("traces = true", &[general, ("OTEL_TRACES_EXPORTER", "none")], None),
            ("traces = true", &[general, ("OTEL_TRACES_EXPORTER", "otlp")], Some(general.1)),
        ] {
            let environment = variables
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect();

            let found = collector(&Reader::parse("", text).unwrap(), &environment);

            assert_eq!(found.as_deref(), expected, "{text} with {variables:?}");
        }
    }
}
