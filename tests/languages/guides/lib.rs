//! Does what its message says: sends two requests, or makes a mistake that must not pass for a
//! delivery. Without a word it is the template's handler.

mod invoice;
mod payment;
mod rows;
mod template;

use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};

use outboxd_plugin::{Failure, Message, broker, cancel, handle, http, json, outbox, setting};

#[derive(serde::Deserialize)]
struct Order {
    #[serde(rename = "do")]
    word: Option<String>,
}

outboxd_plugin::batch_handler!(rows::deliver_all, single = deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    if message.is_binary() {
        outbox::binary_message("mail.copy", &*message.payload, message.content_type()).publish();
        return Ok(());
    }
    handle(message, |order: Order, message| match order.word.as_deref() {
        None => handle(message, template::deliver),
        Some("two") => two(&setting("url")?),
        Some("sign-a-token") => {
            let token = outboxd_plugin::sign_jwt(
                &outboxd_plugin::json!({ "iss": "shop" }),
                "JWT_KEY",
                "HS256",
                &[("kid", "7")],
            )?;
            let signature = token.rsplit('.').next().unwrap_or_default();
            let key = outboxd_plugin::read_secret("JWT_KEY")?;
            Err(outboxd_plugin::cancel(format!(
                "{} with a key of {} bytes",
                &signature[..12],
                key.len()
            )))
        }
        Some("invoice") => handle(message, invoice::deliver),
        Some("pay") => payment::deliver(message).and_then(|()| two(&setting("url")?)),
        Some("pass-on") => pass_on(&message.payload),
        Some("elsewhere") => http::get("https://elsewhere.example/").send()?.accepted(),
        Some("panic") => panic!("boom"),
        Some("print") => {
            println!("{}", "o".repeat(10_000));
            eprintln!("{}\nthe end of the output", "e".repeat(10_000));
            panic!("printed")
        }
        Some("ping") => {
            Err(cancel(ping(&setting("redis")?).unwrap_or_else(|error| error.to_string())))
        }
        Some("exit") => std::process::exit(0),
        Some(other) => Err(cancel(format!("there is no {other}"))),
    })
}

fn ping(address: &str) -> std::io::Result<String> {
    let mut socket = std::net::TcpStream::connect(address)?;
    let mut reply = [0; 5];
    socket.write_all(b"PING\r\n")?;
    socket.read_exact(&mut reply)?;
    Ok(String::from_utf8_lossy(&reply).into())
}

fn pass_on(payload: &[u8]) -> Result<(), Failure> {
    broker::to("events", "payments").id("gone-7").send()?;
    broker::to("events", "payments").body(payload).send()?;
    outbox::raw_message("mail.copy", payload).publish();
    Ok(())
}

fn two(url: &str) -> Result<(), Failure> {
    for _ in 0..2 {
        let random = [RandomState::new().hash_one(0), RandomState::new().hash_one(0)];
        let response = http::post(url).json(&json!({ "random": random }))?.send()?;
        if response.status != 200 {
            return Err(cancel(format!("HTTP {}", response.status)));
        }
    }
    Ok(())
}
