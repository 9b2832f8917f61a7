//! The signing of requests for AWS.

use http::Request;
use outboxd_plugin::fuzzing::aws_authorization;

/// The text has a service, a URL and a header's value, with `|` between them.
pub fn try_one(text: &str) {
    let [service, url, value] = text.splitn(3, '|').collect::<Vec<_>>()[..] else { return };
    let signed = |url: &str, body: &[u8]| {
        let request = Request::post(url).header("x-amz-target", value).body(()).ok()?;
        aws_authorization(service, request.into_parts().0, body)
    };
    let Some(signature) = signed(url, b"1") else { return };

    assert_ne!(signed(url, b"2").as_ref(), Some(&signature), "the body is not signed");
    if let Some((place, query)) = url.split_once('?').filter(|_| !url.contains('#')) {
        let reversed = query.rsplit('&').collect::<Vec<_>>().join("&");
        assert_eq!(
            signed(&format!("{place}?{reversed}"), b"1"),
            Some(signature),
            "the order of the query counts"
        );
    }
}
