//! Adds a message over a TCP connection of the plugin's own, which a reused instance keeps: for manifests with `address`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use outboxd_plugin::{Failure, Message, optional_setting, retry};

use crate::cluster::{Redirect, memory_key, tagged_memory_key};
use crate::fields;
use crate::resp::{Connection, Reply};

/// Adds a message in one round trip, and adds nothing while its id is remembered. A script is not rolled back, so the id of a message
/// that was not added is forgotten again.
const ADD_ONCE: &str = "\
if not redis.call('set', KEYS[2], '', 'NX', 'EX', ARGV[1]) then return '' end
local added = redis.pcall('xadd', KEYS[1], 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3))
if added.err then redis.call('del', KEYS[2]) end
return added";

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
    let mut nodes: Vec<String> = addresses.split_whitespace().map(str::to_owned).collect();
    // A node that never answers takes all of an attempt: the next one begins with its neighbour.
    let first = (message.attempt.saturating_sub(1) as usize).checked_rem(nodes.len()).unwrap_or(0);
    nodes.rotate_left(first);
    let known = PLACES.with_borrow_mut(|places| places.remove(&stream));
    let mut nodes = known.into_iter().chain(nodes);
    let mut node = Redirect { address: nodes.next().ok_or_else(|| wrong_address(addresses))?, once: false };
    let mut memory = memory_key(&stream, &message.id);
    for _ in 0..=REDIRECTS_MAX {
        let error = match ask(&node, &add(message, &stream, &memory)) {
            Ok(Reply::Text(_)) => {
                remember(stream, node);
                return Ok(());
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
            return Err(retry(format!("Redis answered: {error}"), None));
        }
    }
    Err(retry(format!("the cluster sends {stream} from node to node, at last to {}", node.address), None))
}

/// The command that adds the message to the stream, unless `memory` is there.
fn add(message: &Message, stream: &str, memory: &str) -> Vec<Vec<u8>> {
    let seconds = optional_setting("remember_seconds").unwrap_or_else(|| "86400".into());
    let length = optional_setting("length").unwrap_or_else(|| "1000000".into());
    let fields = fields(message);
    let mut command = vec!["EVAL", ADD_ONCE, "2", stream, memory, &seconds, &length, "id", &message.id];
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
    if let Reply::Text(_) = reply {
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

fn open(address: &str) -> Result<Connection, Failure> {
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
            "; each node of a cluster, as it names itself, has to stand in [grants] tcp of the manifest and [sandbox] tcp of outboxd.toml"
        }
        _ => "",
    };
    retry(format!("Redis at {address} did not answer: {error}{hint}"), None)
}

fn wrong_address(addresses: &str) -> Failure {
    retry(format!("setting `address` is {addresses:?}: it has to be host:port, or several, parted by spaces"), None)
}
