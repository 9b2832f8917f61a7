//! Adds a message over a TCP connection of the plugin's own, which a reused instance keeps: for manifests with `address`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use outboxd_plugin::{Failure, Message, optional_setting, retry};

use crate::cluster::{Redirect, memory_key, tagged_memory_key};
use crate::fields;
use crate::resp::{Connection, Reply};

/// Adds an entry unless its id is remembered. A script is not rolled back, so the id is written last: an id without its entry would
/// lose the message. Setting it with `XX` first finds it, and a missing privilege too.
const ADD_ONCE: &str = "\
if redis.call('set', KEYS[2], '', 'XX', 'KEEPTTL') then return 'duplicate' end
local entry = redis.call('xadd', KEYS[1], 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3))
redis.call('set', KEYS[2], '', 'EX', ARGV[1])
return entry";

/// The largest `length` and `remember_seconds`. Redis rejects an expiry whose milliseconds do not fit into 64 bits.
const COUNT_MAX: u64 = 1_000_000_000_000_000;

/// How often one message is sent on from node to node of a cluster that is being rearranged.
const REDIRECTS_MAX: usize = 5;

/// The number of streams whose node is remembered.
const PLACES_MAX: usize = 1_000;

thread_local! {
    /// Connections by address, kept from earlier messages if the manifest asks for reuse. Each has answered its last command with success.
    static KEPT: RefCell<BTreeMap<String, Connection>> = const { RefCell::new(BTreeMap::new()) };
    /// The node that has taken the last message of a stream.
    static PLACES: RefCell<BTreeMap<String, String>> = const { RefCell::new(BTreeMap::new()) };
}

pub fn deliver(message: &Message, stream: String, addresses: &str) -> Result<(), Failure> {
    let limits = [count("remember_seconds", "86400")?, count("length", "1000000")?];
    let mut nodes: Vec<String> = addresses.split_whitespace().map(str::to_owned).collect();
    // A node that never answers takes all of an attempt: the next one begins with its neighbour.
    let first = (message.attempt.saturating_sub(1) as usize).checked_rem(nodes.len()).unwrap_or(0);
    nodes.rotate_left(first);
    let known = PLACES.with_borrow_mut(|places| places.remove(&stream));
    let mut nodes = known.into_iter().chain(nodes);
    let mut node = Redirect { address: nodes.next().ok_or_else(|| wrong_address(addresses))?, once: false };
    let mut memory = memory_key(&stream, &message.id);
    for _ in 0..=REDIRECTS_MAX {
        let error = match ask(&node, &add(message, &stream, &memory, &limits)) {
            Ok(reply) if is_stored(&reply) => {
                remember(stream, node);
                return Ok(());
            }
            Ok(Reply::Text(text)) => {
                return Err(retry(
                    format!("{} replied {text:.100}, which is not the ID of an entry", node.address),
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
        } else if let Some(tagged) =
            tagged_memory_key(&stream, &message.id).filter(|tagged| error.starts_with("CROSSSLOT") && *tagged != memory)
        {
            memory = tagged;
        } else {
            // Redis may take later what it refuses now, for want of memory, a primary or a right: nothing here is the message's fault.
            return Err(retry(format!("Redis responded: {error}"), None));
        }
    }
    Err(retry(format!("the cluster sends {stream} from node to node, at last to {}", node.address), None))
}

/// Reads a setting that is a positive number. With a `length` of 0 Redis would acknowledge each entry and delete it at once.
fn count(name: &str, default: &str) -> Result<String, Failure> {
    let value = optional_setting(name).unwrap_or_else(|| default.into());
    match value.parse::<u64>() {
        Ok(number @ 1..) => Ok(number.min(COUNT_MAX).to_string()),
        _ => Err(retry(format!("setting `{name}` is {value:?}; use a whole number of 1 or more"), None)),
    }
}

/// Whether a reply is the ID of a new entry, or the script's word for a known message. A proxy or another service may send others.
fn is_stored(reply: &Reply) -> bool {
    let Reply::Text(text) = reply else { return false };
    let is_number = |part: &str| part.parse::<u64>().is_ok();
    text == "duplicate" || text.split_once('-').is_some_and(|(ms, sequence)| is_number(ms) && is_number(sequence))
}

/// The command that adds the message to the stream, unless `memory` is there.
fn add(message: &Message, stream: &str, memory: &str, [seconds, length]: &[String; 2]) -> Vec<Vec<u8>> {
    let fields = fields(message);
    let mut command = vec!["EVAL", ADD_ONCE, "2", stream, memory, seconds, length, "id", &message.id];
    command.extend(fields.iter().flat_map(|(name, value)| [name.as_str(), value]));
    command.push("payload");
    let mut command: Vec<Vec<u8>> = command.into_iter().map(|part| part.as_bytes().to_vec()).collect();
    command.push(message.payload.clone());
    command
}

fn remember(stream: String, node: Redirect) {
    PLACES.with_borrow_mut(|places| {
        if places.len() < PLACES_MAX && !node.once {
            places.insert(stream, node.address);
        }
    });
}

/// Sends one command to a node. A kept connection may have ended since: then a new one is tried, once.
fn ask(node: &Redirect, command: &[Vec<u8>]) -> Result<Reply, Failure> {
    let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let kept = KEPT.with_borrow_mut(|kept| kept.remove(&node.address));
    let answered = kept.and_then(|mut kept| send(&mut kept, node, &command).ok().map(|reply| (kept, reply)));
    let (connection, reply) = match answered {
        Some(answered) => answered,
        None => {
            let mut connection = open(&node.address)?;
            let reply = send(&mut connection, node, &command).map_err(|error| broken(&node.address, &error))?;
            (connection, reply)
        }
    };
    // After an error, as from a primary that has become a replica, the next message looks for the right node anew.
    if is_stored(&reply) {
        KEPT.with_borrow_mut(|kept| kept.insert(node.address.clone(), connection));
    }
    Ok(reply)
}

fn send(connection: &mut Connection, node: &Redirect, command: &[&[u8]]) -> io::Result<Reply> {
    if node.once {
        connection.ask(&[b"ASKING"])?;
    }
    connection.ask(command)
}

/// Opens a connection, unless the server is a replica. A writable one acknowledges entries that its primary never gets.
fn open(address: &str) -> Result<Connection, Failure> {
    let mut connection = log_in(address)?;
    match connection.ask(&[b"HELLO"]) {
        // A cluster's replica redirects to its primary.
        Ok(Reply::Text(hello)) if hello.contains("mode standalone role replica") => {
            Err(retry(format!("Redis at {address} is a replica; set `address` to the primary"), None))
        }
        Ok(_) => Ok(connection),
        // Some proxies close the connection after a command that they do not know.
        Err(_) => log_in(address),
    }
}

fn log_in(address: &str) -> Result<Connection, Failure> {
    let mut connection = Connection::open(address).map_err(|error| broken(address, &error))?;
    if let Some(password) = optional_setting("password") {
        let user = optional_setting("user").unwrap_or_else(|| "default".into());
        let greeting = [b"AUTH", user.as_bytes(), password.as_bytes()];
        if let Reply::Error(why) = connection.ask(&greeting).map_err(|error| broken(address, &error))? {
            return Err(retry(format!("Redis does not let {user} in: {why}"), None));
        }
    }
    Ok(connection)
}

fn broken(address: &str, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; each node of a cluster, as it names itself, must be in [grants] tcp of the manifest and [sandbox] tcp of outboxd.toml"
        }
        _ => "",
    };
    retry(format!("Redis at {address} did not respond: {error}{hint}"), None)
}

fn wrong_address(addresses: &str) -> Failure {
    retry(format!("setting `address` is {addresses:?}: it has to be host:port, or several, parted by spaces"), None)
}
