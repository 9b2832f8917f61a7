//! The child process that compiles components, and its limits.

use std::fmt::Write;
use std::time::Duration;

use outboxd_core::Outcome;
use outboxd_plugin::{ChildCompiler, Compiler, Content, OnePlugin, SandboxOptions};

use crate::guest::build;
use crate::harness::{call, manifest, options};
use crate::hostile_folder::nested;

fn child() -> ChildCompiler {
    ChildCompiler::new(env!("CARGO_BIN_EXE_outboxd").into())
}

async fn load(compiler: ChildCompiler, component: Vec<u8>) -> Result<OnePlugin, String> {
    let options =
        SandboxOptions { compiler: Compiler::Child(compiler), threads: Some(1), ..options() };
    OnePlugin::load(options, None, "guest", Content::new(component.into(), None), manifest(""))
        .await
}

#[tokio::test]
async fn a_child_compiles_the_code_that_this_process_runs() {
    let plugin = load(child(), build("(func $main (result i32) (call $ok))")).await.unwrap();

    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);
}

#[tokio::test]
async fn the_childs_error_is_passed_on() {
    // A section of types without any type.
    let component = b"\0asm\x0d\0\x01\0\x07\x02\x01\xff".to_vec();

    let error = load(child(), component).await.err().unwrap();

    assert!(error.starts_with("it cannot be compiled: "), "{error}");
}

/// Functions whose compilation takes a long time and much memory: many values, all alive until the
/// end.
fn bomb() -> Vec<u8> {
    const VALUES: usize = 40_000;
    let mut text = String::from("(component (core module\n");
    for _ in 0..6 {
        writeln!(text, "(func (param i64) (result i64) (local {})", "i64 ".repeat(VALUES)).unwrap();
        for n in 1..=VALUES {
            writeln!(
                text,
                "(local.set {n} (i64.mul (local.get {}) (i64.add (local.get 0) (i64.const {n}))))",
                n - 1
            )
            .unwrap();
        }
        text.push_str("(local.get 0)\n");
        for n in 1..=VALUES {
            writeln!(text, "(local.get {n}) i64.xor").unwrap();
        }
        text.push_str(")\n");
    }
    text.push_str("))");
    wat::parse_str(text).unwrap()
}

#[tokio::test]
async fn a_component_that_exhausts_the_compiler_kills_only_the_child_process() {
    let bomb = bomb();
    // A development build maps about 200 MiB before it compiles anything. The bomb needs more
    // than 600.
    let memory =
        load(ChildCompiler { memory: 448 << 20, ..child() }, bomb.clone()).await.err().unwrap();
    let cpu = load(ChildCompiler { cpu: Duration::from_secs(1), ..child() }, bomb.clone())
        .await
        .err()
        .unwrap();
    let wall = load(ChildCompiler { wall: Duration::from_millis(100), ..child() }, bomb)
        .await
        .err()
        .unwrap();

    assert!(memory.contains("exceeds the compiler's limits"), "{memory}");
    assert!(cpu.contains("1 s of CPU time"), "{cpu}");
    assert!(wall.contains("cannot be compiled within 0 s"), "{wall}");
    let nesting = load(child(), nested(100_000)).await.err().unwrap();
    println!("components within components: {nesting}");
    let plugin = load(child(), build("(func $main (result i32) (call $ok))")).await.unwrap();
    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);
}

#[tokio::test]
async fn the_child_sees_nothing_of_its_parents_environment() {
    // This program prints its arguments and environment on stderr, and ends with 1.
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("shows");
    std::fs::write(
        &program,
        "#!/bin/sh\nenv | grep -v -e PWD -e SHLVL -e MALLOC_CONF -e '^_=' >&2; echo args: \"$@\" >&2; exit 1\n",
    )
    .unwrap();
    std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .unwrap();

    let error =
        load(ChildCompiler { program, ..child() }, build("(func $main (result i32) (call $ok))"))
            .await
            .err()
            .unwrap();

    assert_eq!(error, format!("args: compile-plugin {} 120 1", 4u64 << 30));
}
