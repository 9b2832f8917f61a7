//! The settings of each server. The user `shop` may write to destinations that begin with `orders`.

use std::process::Command;

use outboxd_test_support::tools::tool;
use serde_json::json;

use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::redis::redis_server;

pub const PASSWORD: &str = "s3cret-canary";

pub struct RabbitMq {
    pub server: Daemon,
    /// Requires mutual TLS.
    pub tls_port: u16,
    /// Erlang's name server. RabbitMQ would start one that never ends.
    _names: Daemon,
}

/// `disk_free_min` is the free space below which the server raises its alarm.
pub fn rabbitmq(disk_free_min: &str) -> RabbitMq {
    let program = tool("rabbitmq").join("rabbitmq-server");
    let names = Daemon::new("/usr/bin/epmd", "-port {port} -address 127.0.0.1").started();
    let definitions = json!({
        "vhosts": [{"name": "/"}],
        "users": [
            {"name": "admin", "password": "admin-password", "tags": ""},
            {"name": "shop", "password": PASSWORD, "tags": ""},
        ],
        "permissions": [
            {"user": "admin", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
            {"user": "shop", "vhost": "/", "configure": "^$", "write": "^(orders|amq.default|amq.topic)", "read": "^$"},
        ],
    });
    let settings = "listeners.tcp.1 = 127.0.0.1:{port}\nload_definitions = {folder}/definitions.json\n\
        max_message_size = 100000\nchannel_max = 600\ndisk_free_limit.absolute = ";
    let tls_port = reserve_port();
    let tls = "ssl_options.cacertfile = {folder}/ca.pem\nssl_options.certfile = {folder}/good.pem\n\
        ssl_options.keyfile = {folder}/loopback.key\nssl_options.verify = verify_peer\n\
        ssl_options.fail_if_no_peer_cert = true\nlisteners.ssl.1 = 127.0.0.1:";
    let erlang =
        "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}";
    let server = Daemon::new(program, "")
        .file("definitions.json", &definitions.to_string())
        .file("rabbitmq.conf", &format!("{settings}{disk_free_min}\n{tls}{tls_port}\n"))
        .file("plugins", "[].")
        // The script then becomes the server, and a kill reaches it.
        .variable("RUNNING_UNDER_SYSTEMD", true)
        .variable("ERL_EPMD_PORT", names.port)
        .variable("RABBITMQ_DIST_PORT", reserve_port())
        .variable("RABBITMQ_NODENAME", "rabbit@localhost")
        .variable("RABBITMQ_CONFIG_FILE", "{folder}/rabbitmq.conf")
        .variable("RABBITMQ_CONF_ENV_FILE", "{folder}/none")
        .variable("RABBITMQ_ENABLED_PLUGINS_FILE", "{folder}/plugins")
        .variable("RABBITMQ_MNESIA_BASE", "{folder}/data")
        .variable("RABBITMQ_LOG_BASE", "{folder}")
        .variable("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", erlang);
    RabbitMq { server: server.started(), tls_port, _names: names }
}

pub fn nats(settings: &str) -> Daemon {
    let server =
        Daemon::new(tool("nats").join("nats-server"), "-a 127.0.0.1 -p {port} -c nats.conf");
    server
        .file(
            "nats.conf",
            &format!("jetstream {{ store_dir: \"{{folder}}\" }}\npid_file: pid\n{settings}"),
        )
        .started()
}

pub fn nats_users() -> String {
    let privileges = json!({"publish": {"deny": ["forbidden"]}, "subscribe": ["_INBOX.>"]});
    let shop = json!({"user": "shop", "password": PASSWORD, "permissions": privileges});
    format!(
        "authorization: {:#}\n",
        json!({"users": [{"user": "admin", "password": "admin-password"}, shop]})
    )
}

/// Starts Redis with the privileges that docs/reference/brokers.md lists.
pub fn redis(settings: &str) -> Daemon {
    let privileges = "~orders* ~{*}*:outboxd:* +eval +set +xadd +xlen +xinfo|groups +xpending +xtrim +cluster|slots +asking +ping +readonly";
    let settings =
        format!("save \"\"\nappendonly yes\nuser shop on >{PASSWORD} {privileges}\n{settings}\n");
    redis_server("", &settings)
}

pub fn sentinel(primary: &Daemon, settings: &str) -> Daemon {
    let times = "sentinel down-after-milliseconds shop 1000\nsentinel failover-timeout shop 3000";
    redis_server(
        "--sentinel",
        &format!("{settings}\nsentinel monitor shop 127.0.0.1 {} 1\n{times}\n", primary.port),
    )
}

/// Sends one command by Redis's own client, which follows a cluster's redirections.
pub fn redis_cli(port: u16, command: &str) -> String {
    let mut cli = Command::new("redis-cli");
    cli.args(["-c", "-h", "127.0.0.1", "-p", &port.to_string()]).args(command.split(' '));
    String::from_utf8_lossy(&cli.output().expect("redis-cli runs").stdout).trim().into()
}

/// Starts a proxy that requires mutual TLS, and forwards to `port`.
pub fn tls_proxy(port: u16, certificate: &str) -> Daemon {
    let front = Daemon::new("/usr/bin/python3", &format!("front.py {{port}} {port} {certificate}"));
    front.file("front.py", include_str!("front.py")).started()
}
