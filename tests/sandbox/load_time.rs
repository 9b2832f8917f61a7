//! How long real plugins take to go live with the real compiler: after a start, and after their
//! file was written.
//!
//! The times are only printed, because the test machine may be busy. The tests assert what keeps
//! them short, such as the use of the cache.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::{
    ChildCompiler, Compiler, PluginHost, PluginInfo, PluginOptions, SandboxOptions, Secrets,
};
use outboxd_test_support::guests;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

fn plugins() -> PathBuf {
    outboxd_test_support::repository().join("plugins/builtin")
}

/// Installs the built-in plugin `source` under `name`, with its manifest and test cases, for topics
/// of its own.
fn install(folder: &Path, source: &str, name: &str, component: &[u8]) {
    let from = plugins().join(source);
    let read = |path: &Path| std::fs::read_to_string(path).expect("a file of the plugin");
    let manifest = read(&from.join(format!("{source}.toml")));
    let topics = manifest.lines().find(|line| line.starts_with("topics = ")).expect("its topics");
    let prefix = topics
        .split('"')
        .nth(1)
        .and_then(|topic| topic.strip_suffix('*'))
        .expect("a topic with a prefix");
    let own = |text: &str| text.replace(prefix, &format!("{name}."));
    std::fs::write(folder.join(format!("{name}.toml")), own(&manifest)).unwrap();
    let test_cases = folder.join(format!("{name}.tests"));
    std::fs::create_dir(&test_cases).unwrap();
    for entry in std::fs::read_dir(from.join(format!("{source}.tests"))).expect("golden messages") {
        let path = entry.unwrap().path();
        std::fs::write(test_cases.join(path.file_name().unwrap()), own(&read(&path))).unwrap();
    }
    std::fs::write(folder.join(format!("{name}.wasm")), component).unwrap();
}

fn start(dir: &Path, cache: &Path, compiler: &Path) -> Arc<PluginHost> {
    let secrets = [("SHOP_KEY", "whsec_c2hvcA==")];
    PluginHost::start(PluginOptions {
        dir: dir.into(),
        cache_dir: Some(cache.into()),
        sandbox: SandboxOptions {
            secrets: secrets
                .into_iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect::<Secrets>(),
            compiler: Compiler::Child(ChildCompiler::new(compiler.into())),
            ..SandboxOptions::default()
        },
        ..PluginOptions::default()
    })
    .unwrap()
}

fn assert_all_serve(list: &[PluginInfo], number: usize) {
    let wrong: Vec<_> =
        list.iter().filter(|plugin| plugin.state != "live" || plugin.error.is_some()).collect();
    assert!(list.len() == number && wrong.is_empty(), "{} plugins, of them {wrong:#?}", list.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_uses_cached_code_but_runs_every_test_case_again() {
    let dir = tempfile::tempdir().unwrap();
    let cache = tempfile::tempdir().unwrap();
    let webhook = std::fs::read(guests::plugin("webhook")).unwrap();
    for n in 0..3 {
        let name = format!("shop{n}");
        install(dir.path(), "webhook", &name, &guests::marked(&webhook, &name));
    }
    let cold = Instant::now();
    let first = start(dir.path(), cache.path(), Path::new(env!("CARGO_BIN_EXE_outboxd")));
    first.scan_once().await;
    println!("three plugins, nothing compiled before: {:?}", cold.elapsed());
    assert_all_serve(&first.list(), 3);
    drop(first);
    let test_case = dir.path().join("shop0.tests/posts-the-payload.json");
    let expects_less = std::fs::read_to_string(&test_case).unwrap().replace("success", "cancel");

    // This compiler refuses every component.
    let warm = Instant::now();
    let second = start(dir.path(), cache.path(), Path::new("/nowhere/compiler"));
    second.scan_once().await;
    println!("three plugins, all compiled before: {:?}", warm.elapsed());
    assert_all_serve(&second.list(), 3);
    drop(second);

    // The cache keeps compiled code, but never the result of a test case.
    std::fs::write(&test_case, expects_less).unwrap();
    let third = start(dir.path(), cache.path(), Path::new("/nowhere/compiler"));
    third.scan_once().await;
    let list = third.list();
    let changed = list.iter().find(|plugin| plugin.name == "shop0").unwrap();
    assert!(
        changed.error.as_ref().is_some_and(|error| error.contains("posts-the-payload.json")),
        "{changed:?}"
    );
    assert_eq!(changed.state, "live", "what served before goes on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_plugin_goes_live_after_a_slow_copy() {
    let dir = tempfile::tempdir().unwrap();
    let cache = tempfile::tempdir().unwrap();
    let webhook = std::fs::read(guests::plugin("webhook")).unwrap();
    install(dir.path(), "webhook", "shop", &webhook);
    let host = start(dir.path(), cache.path(), Path::new(env!("CARGO_BIN_EXE_outboxd")));
    host.scan_once().await;
    let shutdown = CancellationToken::new();
    let watching = tokio::spawn({
        let host = host.clone();
        let shutdown = shutdown.clone();
        async move { host.watch(shutdown).await }
    });

    for (what, versions) in [("compiled", ["1", "2", "3"]), ("from the cache", ["1", "2", "3"])] {
        let mut took = vec![];
        for version in versions {
            took.push(
                serves_after(
                    &host,
                    &dir.path().join("shop.wasm"),
                    &guests::marked(&webhook, version),
                )
                .await,
            );
        }
        took.sort_unstable();
        println!(
            "from the last byte to serving, {what}: {:?} as a rule, {:?} at most",
            took[1], took[2]
        );
    }

    shutdown.cancel();
    watching.await.unwrap();
}

/// Copies a component slowly, and returns the time from its last byte until it is live.
async fn serves_after(host: &PluginHost, file: &Path, component: &[u8]) -> Duration {
    let before = host.list()[0].digest.clone();
    let mut copy = std::fs::File::create(file).unwrap();
    for part in component.chunks(16 << 10) {
        tokio::time::sleep(Duration::from_millis(20)).await;
        std::io::Write::write_all(&mut copy, part).unwrap();
    }
    drop(copy);
    let written = Instant::now();
    while host.list()[0].digest == before {
        assert!(written.elapsed() < Duration::from_secs(60), "{:?}", host.list());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_all_serve(&host.list(), 1);
    written.elapsed()
}
