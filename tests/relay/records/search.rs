//! Searches by a field, and for text as it is shown.

use super::*;

crate::on_every_database! {
    a_search_finds_fields_and_text_as_it_is_shown,
}

fn a_search_finds_fields_and_text_as_it_is_shown(stage: Stage) {
    let payloads = [
        r#"{"order":7,"items":[{"sku":"a"},{"sku":"b"}],"total":12.50}"#,
        r#"{"order" : "7", "buyer": {"name": "Zo\u00eb \"Z\""}, "a.b": null}"#,
        r#"{"order":70,"old":{"order":7},"id":25000000000000000001,"nul":"\u0000"}"#,
        r#"["payload.order=8"]"#,
    ];
    let ids = stage.publish_each(
        &["publish", "orders", "--header", "tenant=acme", "--lines"],
        &payloads.map(String::from),
    );

    for (text, expected) in [
        ("payload.order=7", &[0, 1][..]),
        ("payload.order=8", &[3]),
        ("payload.items.sku=b", &[0]),
        ("payload.items.0.sku=b", &[]),
        ("payload.items[1].sku=b", &[0]),
        ("payload.items[].sku=b", &[0]),
        ("payload.total=12.5", &[0]),
        (r#"payload.buyer.name=Zoë "Z""#, &[1]),
        ("payload.a.b=null", &[1]),
        ("payload.id=25000000000000000001", &[2]),
        ("payload.id=25000000000000000002", &[]),
        ("payload.x') or 1=1 --", &[]),
        (r#""order": "7","#, &[1]),
        (
            "\"items\": [\n               {\n                 \"sku\": \"a\"\n               },",
            &[0],
        ),
        (r#"{"tenant":"acme"}"#, &[0, 1, 2, 3]),
    ] {
        let found = list(&stage, &["--text", text]);
        assert_eq!(
            Vec::from_iter(
                (0..ids.len()).filter(|at| found.iter().any(|one| one["id"] == ids[*at]))
            ),
            expected,
            "{text}"
        );
    }
    assert_eq!(run(&stage, "messages discard --text payload.order=7"), "discarded: 2");
}
