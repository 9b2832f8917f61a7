//! Adds a message over the plugin's own TCP connection, for manifests that set `address`.
//!
//! A Lua script adds the entry and records the message's ID in a *dedup key*, so a redelivery adds
//! nothing. The plugin follows a cluster's redirects. If the manifest lets the instance be reused,
//! later messages reuse its connections.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use outboxd_plugin::{Failure, Message, optional_setting, retry};

use crate::cluster::{Redirect, dedup_key, tagged_dedup_key};
use crate::fields;
use crate::resp::{Connection, Reply};

/// Adds an entry unless its dedup key exists. Redis doesn't roll a script back, so the key is
/// written last: a key without its entry would lose the message. The first `set`, with `XX`, tests
/// whether the key exists, and fails early if the user may not write it.
const ADD_ONCE: &str = "\
if redis.call('set', KEYS[2], '', 'XX', 'KEEPTTL') then return 'duplicate' end
local entry = redis.call('xadd', KEYS[1], 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3))
redis.call('set', KEYS[2], '', 'EX', ARGV[1])
return entry";

/// The largest `length` and `remember_seconds`. Redis rejects an expiry whose milliseconds do not
/// fit into 64 bits.
const COUNT_MAX: u64 = 1_000_000_000_000_000;

/// How many redirects one message follows while a cluster is being resharded.
const REDIRECTS_MAX: usize = 5;

/// The most streams in `STREAM_NODES`.
const STREAM_NODES_MAX: usize = 1_000;

thread_local! {
    /// Open connections from earlier messages, by address. The last command on each succeeded.
    static IDLE_CONNECTIONS: RefCell<BTreeMap<String, Connection>> = const { RefCell::new(BTreeMap::new()) };
    /// For each stream, the address of the node that accepted its last message.
    static STREAM_NODES: RefCell<BTreeMap<String, String>> = const { RefCell::new(BTreeMap::new()) };
}

pub fn deliver(message: &Message, stream: String, addresses: &str) -> Result<(), Failure> {
    let limits =
        [positive_setting("remember_seconds", "86400")?, positive_setting("length", "1000000")?];
    let mut nodes: Vec<String> = addresses.split_whitespace().map(str::to_owned).collect();
    // A node that never responds uses up a whole attempt, so each attempt starts with the next
    // node.
    let first = (message.attempt.saturating_sub(1) as usize).checked_rem(nodes.len()).unwrap_or(0);
    nodes.rotate_left(first);
    let last_node = STREAM_NODES.with_borrow_mut(|stream_nodes| stream_nodes.remove(&stream));
    let mut nodes = last_node.into_iter().chain(nodes);
    let mut node =
        Redirect { address: nodes.next().ok_or_else(|| wrong_address(addresses))?, once: false };
    let mut id_key = dedup_key(&stream, &message.id);
    for _ in 0..=REDIRECTS_MAX {
        let error = match execute_on(&node, &add_command(message, &stream, &id_key, &limits)) {
            Ok(reply) if is_stored(&reply) => {
                remember_node(stream, node);
                return Ok(());
            }
            Ok(Reply::Text(text)) => {
                return Err(retry(
                    format!(
                        "{} replied {text:.100}, which is not the ID of an entry",
                        node.address
                    ),
                    None,
                ));
            }
            Ok(Reply::Error(error)) => error,
            Err(failure) => {
                node = Redirect { address: nodes.next().ok_or(failure)?, once: false };
                continue;
            }
        };
        if let Some(redirect) = Redirect::parse(&error, &node.address) {
            node = redirect;
        } else if let Some(tagged) = tagged_dedup_key(&stream, &message.id)
            .filter(|tagged| error.starts_with("CROSSSLOT") && *tagged != id_key)
        {
            id_key = tagged;
        } else {
            // The message is never at fault here. Redis may lack memory, a primary or a privilege,
            // and may accept it later.
            return Err(retry(format!("Redis responded: {error}"), None));
        }
    }
    Err(retry(
        format!("the cluster keeps redirecting {stream}, most recently to {}", node.address),
        None,
    ))
}

/// Reads a setting that is a positive number. With a `length` of 0 Redis would acknowledge each
/// entry and delete it at once.
fn positive_setting(name: &str, default: &str) -> Result<String, Failure> {
    let value = optional_setting(name).unwrap_or_else(|| default.into());
    match value.parse::<u64>() {
        Ok(number @ 1..) => Ok(number.min(COUNT_MAX).to_string()),
        _ => Err(retry(
            format!("setting `{name}` is {value:?}; use a whole number of 1 or more"),
            None,
        )),
    }
}

/// Returns whether a reply is the ID of a new entry, or the script's `duplicate`. A proxy or
/// another service may send other replies.
fn is_stored(reply: &Reply) -> bool {
    let Reply::Text(text) = reply else { return false };
    let is_number = |part: &str| part.parse::<u64>().is_ok();
    text == "duplicate"
        || text.split_once('-').is_some_and(|(ms, sequence)| is_number(ms) && is_number(sequence))
}

/// Builds the command that adds the message to the stream, unless `id_key` exists.
fn add_command(
    message: &Message,
    stream: &str,
    id_key: &str,
    [seconds, length]: &[String; 2],
) -> Vec<Vec<u8>> {
    let fields = fields(message);
    let mut command =
        vec!["EVAL", ADD_ONCE, "2", stream, id_key, seconds, length, "id", &message.id];
    command.extend(fields.iter().flat_map(|(name, value)| [name.as_str(), value]));
    command.push("payload");
    let mut command: Vec<Vec<u8>> =
        command.into_iter().map(|part| part.as_bytes().to_vec()).collect();
    command.push(message.payload.clone());
    command
}

fn remember_node(stream: String, node: Redirect) {
    STREAM_NODES.with_borrow_mut(|stream_nodes| {
        if stream_nodes.len() < STREAM_NODES_MAX && !node.once {
            stream_nodes.insert(stream, node.address);
        }
    });
}

/// Sends one command to a node. If an idle connection fails, it may have been closed meanwhile, so
/// a new one is tried once.
fn execute_on(node: &Redirect, command: &[Vec<u8>]) -> Result<Reply, Failure> {
    let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let idle = IDLE_CONNECTIONS.with_borrow_mut(|connections| connections.remove(&node.address));
    let reused =
        idle.and_then(|mut idle| send(&mut idle, node, &command).ok().map(|reply| (idle, reply)));
    let (connection, reply) = match reused {
        Some(reused) => reused,
        None => {
            let mut connection = open(&node.address)?;
            let reply = send(&mut connection, node, &command)
                .map_err(|error| no_response(&node.address, &error))?;
            (connection, reply)
        }
    };
    // After an error, the connection is dropped. The primary may have become a replica, and the
    // next message must find the right node again.
    if is_stored(&reply) {
        IDLE_CONNECTIONS
            .with_borrow_mut(|connections| connections.insert(node.address.clone(), connection));
    }
    Ok(reply)
}

fn send(connection: &mut Connection, node: &Redirect, command: &[&[u8]]) -> io::Result<Reply> {
    if node.once {
        connection.execute(&[b"ASKING"])?;
    }
    connection.execute(command)
}

/// Opens a connection, and fails if the server is a replica. A writable replica would acknowledge
/// entries that its primary never gets.
fn open(address: &str) -> Result<Connection, Failure> {
    let mut connection = log_in(address)?;
    match connection.execute(&[b"HELLO"]) {
        // A cluster's replica redirects to its primary.
        Ok(Reply::Text(hello)) if hello.contains("mode standalone role replica") => Err(retry(
            format!("Redis at {address} is a replica; set `address` to the primary"),
            None,
        )),
        Ok(_) => Ok(connection),
        // Some proxies close the connection after a command that they do not know.
        Err(_) => log_in(address),
    }
}

fn log_in(address: &str) -> Result<Connection, Failure> {
    let mut connection = Connection::open(address).map_err(|error| no_response(address, &error))?;
    if let Some(password) = optional_setting("password") {
        let user = optional_setting("user").unwrap_or_else(|| "default".into());
        let auth = [b"AUTH", user.as_bytes(), password.as_bytes()];
        if let Reply::Error(why) =
            connection.execute(&auth).map_err(|error| no_response(address, &error))?
        {
            return Err(retry(format!("Redis does not let {user} in: {why}"), None));
        }
    }
    Ok(connection)
}

fn no_response(address: &str, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; each node of a cluster, as it names itself, must be in [grants] tcp of the manifest and [sandbox] tcp of outboxd.toml"
        }
        _ => "",
    };
    retry(format!("Redis at {address} did not respond: {error}{hint}"), None)
}

fn wrong_address(addresses: &str) -> Failure {
    retry(
        format!(
            "setting `address` is {addresses:?}: it has to be host:port, or several separated by spaces"
        ),
        None,
    )
}
