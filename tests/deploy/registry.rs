//! The recipe for hot reload on Kubernetes, with a real registry, `oras` and `kubectl`.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use outboxd_test_support::docs::blocks;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::process::Starter;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::tool;
use outboxd_test_support::{isolation, repository, wait_for};
use tempfile::TempDir;

const GUIDE: &str = include_str!("../../docs/guides/deploying-plugins.md");

/// A registry on loopback, and the folders of a developer and of a pod.
struct Registry {
    folder: TempDir,
    port: u16,
    starter: Starter,
}

impl Registry {
    fn new() -> Registry {
        let folder = TempDir::new().expect("a folder");
        for name in ["plugins", "pod"] {
            fs::create_dir(folder.path().join(name)).expect("made");
        }
        Registry { folder, port: reserve_port(), starter: Starter::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn address(&self) -> String {
        format!("localhost:{}", self.port)
    }

    fn start(&self) -> Child {
        let storage = self.path("storage");
        let config = format!(
            "version: 0.1\nstorage: {{ filesystem: {{ rootdirectory: {storage:?} }} }}\nhttp: {{ addr: '127.0.0.1:{}' }}",
            self.port
        );
        fs::write(self.path("registry.yml"), config).expect("written");
        let mut command = Command::new(tool("registry").join("docker-registry"));
        command.arg("serve").arg(self.path("registry.yml"));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let server = self.starter.start(command).expect("the registry starts");
        assert!(wait_for(PATIENCE, || TcpStream::connect(("127.0.0.1", self.port)).is_ok()));
        server
    }

    /// Returns a shell with `oras`, in which the guide's registry is this one.
    fn shell(&self, commands: &str) -> Command {
        let path = format!("{}:/usr/bin:/bin", tool("oras").join("bin").display());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &commands.replace("registry.example.com", &self.address())]);
        shell.current_dir(&self.folder).env("PATH", path).env("HOME", self.folder.path());
        isolation::without_proxy(&mut shell).env_remove("DOCKER_CONFIG");
        shell
    }

    fn run(&self, commands: &str) {
        let output = self.shell(commands).output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Writes a built component that sends to `/VERSION`, and runs the guide's command for `tag`.
    fn push(&self, version: &str, tag: &str, receiver: &Receiver) {
        let component = repository().join("plugins/builtin/webhook.wasm");
        fs::copy(component, self.path("plugins/orders.wasm")).expect("copied");
        let origin = receiver.url("");
        let manifest = format!("grants.hosts = [{origin:?}]\nsettings.url = '{origin}/{version}'");
        fs::write(self.path("plugins/orders.toml"), manifest).expect("written");
        let push = blocks(GUIDE, "sh").into_iter().find(|block| block.starts_with("oras push"));
        self.run(&push.expect("the command").replace("production", tag));
    }

    fn start_sidecar(&self) -> Child {
        let script = repository().join("docs/deploy/pull-plugins.sh");
        let reference = "registry.example.com/shop/plugins:production";
        let mut sidecar = self.shell(&format!("exec sh {script:?} {reference} pod 2>sidecar.log"));
        sidecar.env("INTERVAL", "0.2").env("TIMEOUT", "5").stdout(Stdio::null());
        self.starter.start(sidecar).expect("the sidecar starts")
    }

    /// Waits until a pull that began after this call has failed.
    fn wait_for_failed_pull(&self) {
        let log = || fs::read_to_string(self.path("sidecar.log")).unwrap_or_default();
        let failures = || log().matches("the plugins stay as they are").count();
        let before = failures();
        assert!(wait_for(PATIENCE, || failures() >= before + 2), "{}", log());
    }
}

fn stop(mut child: Child) {
    child.kill().expect("killed");
    child.wait().expect("it has ended");
}

/// Ends the load, also if the test fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
#[ignore = "tests/long registry runs it"]
fn under_load_a_push_changes_the_version_and_a_failed_pull_keeps_it() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let registry = Registry::new();
    let server = registry.start();
    registry.push("1", "production", &receiver);
    let sidecar = registry.start_sidecar();
    let current = registry.path("pod/current");
    assert!(wait_for(PATIENCE, || current.exists()));
    let relay = stage.relay_in(&[("OUTBOXD_PLUGINS", current.to_str().expect("UTF-8"))]);
    let keeps_delivering_with = |version: &str| {
        let before = receiver.count();
        let has_it = || {
            let received = receiver.received();
            received[before..].iter().filter(|request| request.path[1..] == *version).count() >= 20
        };
        assert!(wait_for(PATIENCE, has_it), "{version}: {}", relay.log());
    };
    let has_ended = AtomicBool::new(false);

    let published = std::thread::scope(|scope| {
        let end_load = SetOnDrop(&has_ended);
        let load = scope.spawn(|| {
            let mut ids = BTreeSet::new();
            while !has_ended.load(Relaxed) {
                ids.extend(stage.publish_lines("orders", &vec!["{}".to_owned(); 5]));
                std::thread::sleep(Duration::from_millis(20));
            }
            ids
        });
        keeps_delivering_with("1");
        registry.push("2", "production", &receiver);
        keeps_delivering_with("2");

        // The download of a version breaks off, because the registry has only half of its file.
        registry.push("3", "next", &receiver);
        registry.run(
            r#"for file in $(find storage -name data -size +20k); do truncate -s 20k "$file"; done
            oras tag registry.example.com/shop/plugins:next production"#,
        );
        registry.wait_for_failed_pull();
        keeps_delivering_with("2");

        // The plugins are one level too deep.
        registry.run(
            "mkdir -p wrong/plugins && cp -r plugins wrong/plugins && cd wrong
            oras push registry.example.com/shop/plugins:production plugins",
        );
        registry.wait_for_failed_pull();
        keeps_delivering_with("2");

        registry.run(&format!("kill -STOP {}", server.id()));
        registry.wait_for_failed_pull();
        keeps_delivering_with("2");

        stop(server);
        registry.wait_for_failed_pull();
        keeps_delivering_with("2");

        let server = registry.start();
        registry.push("4", "production", &receiver);
        keeps_delivering_with("4");
        stop(server);
        drop(end_load);
        load.join().expect("the load ends")
    });

    stage.wait_until_delivered(published.len());
    let received = receiver.received();
    assert_eq!(received.len(), published.len());
    assert_eq!(BTreeSet::from_iter(received.iter().map(|request| request.id().into())), published);
    assert!(received.iter().all(|request| request.path != "/3"));
    assert!(!relay.log().contains(" WARN "), "{}", relay.log());
    assert_eq!(fs::read_dir(registry.path("pod")).expect("listed").count(), 2);
    stop(sidecar);
}

#[test]
#[ignore = "tests/long registry runs it"]
fn the_kustomization_gives_a_valid_deployment() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("all.yml");

    // This contacts no cluster.
    let mut kubectl = Command::new(tool("kubectl").join("bin/kubectl"));
    kubectl.arg("kustomize").arg(repository().join("docs/deploy"));
    let built = kubectl.env("KUBECONFIG", "/dev/null").output().expect("kubectl runs");
    fs::write(&file, &built.stdout).expect("written");
    let mut validator = Command::new(tool("deploy").join("bin/kubernetes-validate"));
    let validated = validator.arg("--strict").arg(&file).output().expect("the validator runs");

    let text = String::from_utf8_lossy(&built.stdout);
    assert!(text.contains("oras resolve"), "{}", String::from_utf8_lossy(&built.stderr));
    assert_eq!(text.matches("name: pull-plugins-").count(), 2, "the script and its volume: {text}");
    assert!(text.contains("OUTBOXD_DATABASE_URL") && !text.contains("outboxd-plugins"), "{text}");
    assert!(validated.status.success(), "{}", String::from_utf8_lossy(&validated.stdout));
}
