//! The section `outboxd:code`, in which a component carries the code for its interpreter.

use outboxd_plugin::{Content, OnePlugin};

use crate::guest;
use crate::harness::{call, error, manifest, options};

/// Cancels each message, with its own code as the reason.
const SHOWS_ITS_CODE: &str = r#"
(import "outboxd:script/code@1.0.0" "get" (func $get (param i32)))
(func $main (result i32)
  (call $get (i32.const 128))
  (call $cancel (i32.load (i32.const 128)) (i32.load (i32.const 132))))"#;

#[tokio::test]
async fn a_guest_reads_its_code_section_and_changing_the_section_compiles_nothing() {
    let interpreter = guest::build(SHOWS_ITS_CODE);
    let cache = tempfile::tempdir().unwrap();
    let with = |code: &'static str| (outboxd_files::with_code(&interpreter, code.as_bytes()), code);

    for (component, code) in [(interpreter.clone(), ""), with("first"), with("second")] {
        let content = Content::new(component.into(), None);
        let plugin = OnePlugin::load(options(), Some(cache.path()), "guest", content, manifest(""))
            .await
            .unwrap();

        assert_eq!(error(&call(&plugin, "{}").await.outcome), code);
    }

    let files = std::fs::read_dir(cache.path()).unwrap().map(|entry| entry.unwrap().path());
    assert_eq!(
        files.filter(|file| file.extension().is_some_and(|extension| extension == "cwasm")).count(),
        1
    );
}
