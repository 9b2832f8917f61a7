//! The ways in which people replace files, each under steady traffic.
//!
//! Each replaces a manifest, a source file, an imported file and a component with those of the
//! folder `new`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::Session;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::program;
use outboxd_test_support::{guests, wait_for};
use serde_json::Value;

use super::{use_defaults, wait_for_rows, webhook, write};

/// Makes a test of each way. `before` puts the files of `old` into `plugins`, and `deploy` those of
/// `new`. Both are shell scripts, in which `$FILES` lists the names.
macro_rules! ways {
    ($($(#[$needs:meta])? $name:ident: $before:expr, $deploy:expr;)*) => {$(
        #[test]
        $(#[$needs])?
        fn $name() {
            deploy($before, $deploy);
        }
    )*};
}

const COPY: &str = "cp old/* plugins";
const REPOSITORY: &str =
    "cp old/* plugins && cd plugins && git init -qb old && git add . && git commit -qm old
    git checkout -qb new && cp ../new/* . && git commit -qam new && git checkout -q old";
/// The kubelet links each file through `..data`, and replaces that link.
const CONFIG_MAP: &str = "cd plugins && cp -r ../old ..1 && ln -s ..1 ..data
    for file in $FILES; do ln -s ..data/$file; done";

ways! {
    cp: COPY, "cp new/* plugins";
    a_slow_generator: COPY, "for file in $FILES; do (sleep 3; cat new/$file) >plugins/$file & done; wait";
    a_generator_that_starts_with_a_comment: COPY,
        "cp new/* plugins; sleep 2
        for file in script.toml component.toml; do (head -n 1 new/$file; sleep 4; tail -n +2 new/$file) >plugins/$file & done; wait";
    a_slow_connection: COPY,
        "for file in $FILES; do split -n 12 --filter 'cat; sleep 0.25' new/$file >plugins/$file & done; wait";
    tar: COPY, "tar -C new -c . | tar -C plugins -x";
    deleting_first: COPY, "rm plugins/*; sleep 0.5; cp new/* plugins";
    sed: COPY, "cp new/*.wasm plugins; sed -i s/old/new/ plugins/*.toml plugins/*.js plugins/*.txt";
    a_link_to_the_folder: "rmdir plugins && ln -s old plugins", "ln -s new next && mv -T next plugins";
    links_to_the_files: "ln -s ../old/script.toml ../old/component.toml ../old/component.wasm plugins; cp old/*.js old/*.txt plugins",
        "ln -sf ../new/script.toml ../new/component.toml ../new/component.wasm plugins; cp new/*.js new/*.txt plugins";
    a_config_map: CONFIG_MAP, "cd plugins && cp -r ../new ..2 && ln -s ..2 ..next && mv -T ..next ..data && rm -r ..1";
    #[ignore = "needs scp and sftp-server"]
    scp: COPY, "scp -D /usr/lib/openssh/sftp-server -l 800 new/* localhost:$PWD/plugins";
    #[ignore = "needs rsync"]
    rsync: COPY, "rsync --checksum --delete -r new/ plugins";
    #[ignore = "needs rsync"]
    rsync_in_place: COPY, "rsync --checksum --inplace --whole-file --bwlimit 100 -r new/ plugins";
    #[ignore = "needs git"]
    git_checkout: REPOSITORY, "git -C plugins checkout -q new";
    #[ignore = "needs git"]
    git_merge_with_a_conflict: REPOSITORY,
        "cd plugins && sed -i 's/old$/old, edited/' *.toml && git commit -qam edited && ! git merge -q new
        git -c mergetool.slow.cmd='sleep 3; cp $REMOTE $MERGED' mergetool --no-prompt --tool slow && git commit -qm merged";
    #[ignore = "needs vim"]
    vim: COPY, "cp new/*.wasm plugins; for file in plugins/*.toml plugins/*.js plugins/*.txt; do
        vim -Nesu NONE -c 'set backup backupcopy=no' -c '%s/old/new/' -c wq $file; done";
}

/// The programs that a script may need, with their packages.
const PROGRAMS: [(&str, &str); 4] =
    [("scp", "openssh-client"), ("rsync", "rsync"), ("git", "git"), ("vim", "vim")];

const KEYS: u64 = 3;
/// This number is a dead letter, so no later one of its key may be sent.
const REJECTED: u64 = 1_000_000;

fn deploy(before: &str, deploy: &str) {
    let stage = &Stage::any();
    let receiver = Receiver::start();
    receiver.answer(|request| Answer::status(if request.json() == REJECTED { 410 } else { 200 }));
    use_defaults(stage, "");
    for version in ["old", "new"] {
        write_version(&stage.path().join(version), version, &receiver);
    }
    shell(stage, before);
    for topic in ["orders", "bills"] {
        let blocked = [REJECTED, REJECTED + 1].map(|number| number.to_string());
        stage.publish_lines_of_key(topic, "blocked", &blocked);
    }
    let relay = stage.relay();
    wait_for_rows(stage, "state = 'dead'", 2);

    let published = thread::scope(|scope| {
        let (stop, stopped) = mpsc::channel();
        let producer = scope.spawn(move || produce(stage, &stopped));
        shell(stage, deploy);
        let checked = stage.outboxd(&["plugin", "check", "new", "--json"]).ok();
        let expected = digests(&serde_json::from_str::<Value>(&checked).unwrap()["plugins"]);
        let running = || {
            let listed = stage.outboxd(&["plugin", "list", "--json", "--admin", &relay.admin()]);
            digests(&serde_json::from_str(&listed.ok()).unwrap())
        };
        assert!(wait_for(2 * PATIENCE, || running() == expected), "{:?}", running());
        drop(stop);
        producer.join().unwrap()
    });

    wait_for_rows(
        stage,
        "state <> 'delivered' and topic in ('orders', 'script/orders', 'bills')",
        4,
    );
    for plugin in ["/script/", "/component/"] {
        let mut requests = receiver.received();
        requests.retain(|request| request.path.starts_with(plugin));
        for request in &requests {
            let mut versions = request.path.split('/').skip(2);
            assert!(versions.all(|it| it == "old" || it == "new"), "{}", request.path);
        }
        let mut numbers = Vec::from_iter(requests.iter().map(|it| it.json().as_u64().unwrap()));
        // The sort is stable, so each key keeps the order in which it arrived.
        let key = |number: &u64| if *number >= REJECTED { KEYS } else { number % KEYS };
        let mut expected = Vec::from_iter((0..published).chain([REJECTED]));
        numbers.sort_by_key(key);
        expected.sort_by_key(key);
        assert_eq!(numbers, expected, "{plugin}");
    }
}

/// Each request's path names the versions of the files that made it. A manifest's order is on its
/// last line, so that half of it is valid but unordered.
fn write_version(folder: &Path, version: &str, receiver: &Receiver) {
    let manifest = |name: &str, topics: &str| {
        let url = receiver.url(&format!("/{name}/{version}"));
        let comments = "# A comment, in which a partial write can end.\n".repeat(20);
        format!("# {version}\n{}{comments}ordered = true\n", webhook(topics, &url))
    };
    let source = format!(
        "import {{ cancel, jsonOf, post, setting }} from 'outboxd';
        import imported from './version.txt';
        export function handle(message) {{
            const response = post(`${{setting('url')}}/{version}/${{imported.trim()}}`, jsonOf(message));
            if (!response.ok) throw cancel('rejected');
        }}\n"
    );
    write(&folder.join("script.toml"), manifest("script", "subscribe = ['orders']"));
    write(&folder.join("script.js"), source);
    write(&folder.join("version.txt"), format!("{version}\n"));
    write(&folder.join("component.toml"), manifest("component", "topics = ['bills']"));
    let component = fs::read(guests::plugin("webhook")).unwrap();
    write(&folder.join("component.wasm"), guests::marked(&component, version));
}

fn shell(stage: &Stage, script: &str) {
    for (name, package) in PROGRAMS.iter().filter(|(name, _)| script.contains(&format!("{name} -")))
    {
        program(name, package);
    }
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]).current_dir(stage.path()).env("HOME", stage.path());
    shell.env("FILES", "script.toml script.js version.txt component.toml component.wasm");
    fs::write(stage.path().join(".gitconfig"), "[user]\nname = test\nemail = test@example.com")
        .unwrap();
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Returns the name, the digest and the error of each plugin.
fn digests(plugins: &Value) -> Vec<String> {
    let describe = |it: &Value| format!("{} {} {}", it["name"], it["digest"], it["error"]);
    plugins.as_array().unwrap().iter().map(describe).collect()
}

/// Returns how many numbers it has published.
fn produce(stage: &Stage, stop: &mpsc::Receiver<()>) -> u64 {
    let mut session = Session::open(&stage.database).unwrap();
    let column = if stage.database.starts_with("mysql") { "`key`" } else { "key" };
    let mut number = 0;
    while stop.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
        let key = number % KEYS;
        let rows = format!("('orders', '{key}', '{number}'), ('bills', '{key}', '{number}')");
        let insert = format!("insert into outbox (topic, {column}, payload) values {rows}");
        session.execute(&insert).unwrap();
        number += 1;
    }
    number
}
