//! A minimal client for Redis's protocol, RESP. It sends one command at a time.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// The longest line or string that is read. No command of this plugin has a longer reply.
const REPLY_BYTES_MAX: usize = 64 << 10;

/// Redis's reply to a command.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    /// A status, a number, a string or nothing. The items of an array are joined by spaces.
    Text(String),
    Error(String),
}

/// A connection to one Redis server.
pub struct Connection<S = TcpStream> {
    stream: BufReader<S>,
}

impl Connection {
    pub fn open(address: &str) -> io::Result<Connection> {
        let stream = TcpStream::connect(address)?;
        // If this fails, commands are only slower.
        stream.set_nodelay(true).ok();
        Ok(Connection { stream: BufReader::new(stream) })
    }
}

impl<S: Read + Write> Connection<S> {
    /// Sends a command and waits for its reply. After an I/O error, the connection can't be used
    /// again.
    pub fn execute(&mut self, command: &[&[u8]]) -> io::Result<Reply> {
        let mut bytes = format!("*{}\r\n", command.len()).into_bytes();
        for part in command {
            bytes.extend(format!("${}\r\n", part.len()).into_bytes());
            bytes.extend_from_slice(part);
            bytes.extend(b"\r\n");
        }
        self.stream.get_mut().write_all(&bytes)?;
        self.read_reply()
    }

    fn read_reply(&mut self) -> io::Result<Reply> {
        let mut line = self.read_line()?;
        if !line.starts_with('*') {
            return self.read_item(line);
        }
        // Flatten nested arrays. `remaining` counts the values still to read, and each array's
        // header adds its length.
        let mut items = vec![];
        let mut remaining = 1_usize;
        loop {
            remaining -= 1;
            match line.strip_prefix('*') {
                Some(length) => {
                    remaining +=
                        usize::from(length.parse::<u8>().map_err(|_| invalid_reply(&line))?)
                }
                None => {
                    let (Reply::Text(item) | Reply::Error(item)) = self.read_item(line)?;
                    items.push(item);
                }
            }
            if remaining == 0 {
                return Ok(Reply::Text(items.join(" ")));
            }
            line = self.read_line()?;
        }
    }

    fn read_item(&mut self, line: String) -> io::Result<Reply> {
        let (kind, rest) =
            line.split_at_checked(1).ok_or_else(|| invalid_reply("an empty line"))?;
        match kind {
            "+" | ":" => Ok(Reply::Text(rest.into())),
            "-" => Ok(Reply::Error(rest.into())),
            "$" => match rest.parse() {
                Ok(-1) => Ok(Reply::Text(String::new())),
                Ok(length) => Ok(Reply::Text(self.read_string(length)?)),
                Err(_) => Err(invalid_reply(&line)),
            },
            _ => Err(invalid_reply(&line)),
        }
    }

    fn read_line(&mut self) -> io::Result<String> {
        let mut bytes = vec![];
        (&mut self.stream).take(REPLY_BYTES_MAX as u64).read_until(b'\n', &mut bytes)?;
        match bytes.strip_suffix(b"\r\n") {
            Some(line) => Ok(String::from_utf8_lossy(line).into_owned()),
            None if bytes.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            None => Err(invalid_reply(&String::from_utf8_lossy(&bytes))),
        }
    }

    fn read_string(&mut self, length: i64) -> io::Result<String> {
        let length = usize::try_from(length).ok().filter(|length| *length <= REPLY_BYTES_MAX);
        let mut bytes =
            vec![0; length.ok_or_else(|| invalid_reply("a string of an impossible length"))? + 2];
        self.stream.read_exact(&mut bytes)?;
        let text =
            bytes.strip_suffix(b"\r\n").ok_or_else(|| invalid_reply("a string without its end"))?;
        Ok(String::from_utf8_lossy(text).into_owned())
    }
}

fn invalid_reply(what: &str) -> io::Error {
    let excerpt: String = what.chars().take(100).collect();
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid response from Redis: {excerpt:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake server that returns `input`, and records what it is sent in `output`.
    struct Peer {
        input: io::Cursor<Vec<u8>>,
        output: Vec<u8>,
    }

    impl Read for Peer {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.input.read(buffer)
        }
    }

    impl Write for Peer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.output.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn peer(input: &[u8]) -> Connection<Peer> {
        Connection {
            stream: BufReader::new(Peer { input: io::Cursor::new(input.into()), output: vec![] }),
        }
    }

    #[test]
    fn a_command_is_sent_as_length_prefixed_strings() {
        let mut connection = peer(b"+PONG\r\n");

        connection.execute(&[b"SET", b"k", b"a\r\nb"]).unwrap();

        assert_eq!(
            connection.stream.get_ref().output,
            b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\na\r\nb\r\n"
        );
    }

    #[test]
    fn consecutive_replies_of_each_kind_are_read() {
        let mut connection =
            peer(b"+OK\r\n:7\r\n$5\r\na\r\nbc\r\n$-1\r\n$0\r\n\r\n-ERR no such thing\r\n+OK\r\n");
        let text = |text: &str| Reply::Text(text.into());

        for expected in [
            text("OK"),
            text("7"),
            text("a\r\nbc"),
            text(""),
            text(""),
            Reply::Error("ERR no such thing".into()),
            text("OK"),
        ] {
            assert_eq!(connection.execute(&[b"PING"]).unwrap(), expected);
        }
        assert_eq!(
            connection.execute(&[b"PING"]).unwrap_err().kind(),
            io::ErrorKind::UnexpectedEof
        );
    }

    #[test]
    fn nested_arrays_are_read_to_their_end() {
        let mut connection = peer(b"*3\r\n$4\r\nrole\r\n*2\r\n:1\r\n*0\r\n+last\r\n+OK\r\n");

        assert_eq!(connection.execute(&[b"HELLO"]).unwrap(), Reply::Text("role 1 last".into()));
        assert_eq!(connection.execute(&[b"PING"]).unwrap(), Reply::Text("OK".into()));
    }

    #[test]
    fn a_malformed_reply_is_an_error() {
        let long = [b'+'; REPLY_BYTES_MAX + 10];
        for input in [
            &b"HTTP/1.1 400\r\n"[..],
            b"\r\n",
            b"+OK",
            b"$x\r\n",
            b"$-2\r\n",
            b"$99999999\r\n",
            b"$3\r\nabcde",
            &long,
        ] {
            assert!(
                peer(input).execute(&[b"PING"]).is_err(),
                "{:?}",
                String::from_utf8_lossy(input)
            );
        }
    }
}
