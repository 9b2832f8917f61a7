//! A broker's credentials. Those in files are read again for each new connection.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::sync::Arc;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::redact;
use secrecy::{ExposeSecret as _, SecretString};

use super::options::{BrokerOptions, Login, LoginFile, LoginPart};

/// A hash of a broker's users, secrets and certificate files, for detecting a change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fingerprint(u64);

impl BrokerOptions {
    /// The credentials as they are now. A file that is missing or empty, as during a rotation,
    /// keeps its last value.
    pub(crate) fn current_login(&self) -> Arc<Login> {
        if self.login.load().files.is_empty() {
            return self.login.load_full();
        }
        // `rcu` replaces the stored login with the updated copy that the closure returns.
        self.login.rcu(|previous| {
            let mut login = Login::clone(previous);
            for file in &previous.files {
                self.read_into(&mut login, file);
            }
            // A secret that has changed must be redacted too.
            redact::configure(login.secrets().map(|secret| secret.expose_secret()));
            login
        });
        self.login.load_full()
    }

    /// Updates one part of `login` from its file. Returns `None`, and changes nothing, if the file
    /// has no usable value.
    fn read_into(&self, login: &mut Login, file: &LoginFile) -> Option<()> {
        let text = read_regular_file(&file.path)?;
        let text = text.trim_end_matches(['\r', '\n']);
        if text.is_empty() {
            return None;
        }
        if !file.is_url {
            let secret = login.secret_mut(file.part)?;
            *secret = Some(text.into());
            return Some(());
        }
        // The file holds a whole URL. If that names other servers, its credentials must not be sent
        // to the configured ones.
        let url = BrokerOptions::from_url(text).ok()?;
        if url.protocol != self.protocol || url.servers != self.servers {
            return None;
        }
        let mut url_login = Login::clone(&url.login.load());
        match login.secret_mut(file.part) {
            Some(secret) => *secret = url_login.secret_mut(file.part)?.take(),
            // The only part that is not a secret is the user's name.
            None => login.user = url_login.user,
        }
        Some(())
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let login = self.current_login();
        let mut hasher = DefaultHasher::new();
        (&login.user, &login.sentinel_user).hash(&mut hasher);
        login.secrets().for_each(|secret| secret.expose_secret().hash(&mut hasher));
        let tls = self.tls.clone().unwrap_or_default();
        let (certificate, key) = tls.identity.unzip();
        for path in [tls.ca, certificate, key].into_iter().flatten() {
            read_regular_file(&path).hash(&mut hasher);
        }
        Fingerprint(hasher.finish())
    }
}

/// Reads only regular files: opening a named pipe again would block until somebody writes to it.
fn read_regular_file(path: &Path) -> Option<String> {
    if path.is_file() { input::text_file(path, SETTINGS_BYTES_MAX).ok() } else { None }
}

impl Login {
    pub fn secrets(&self) -> impl Iterator<Item = &SecretString> {
        let Login {
            password,
            token,
            nkey,
            credentials,
            sentinel_password,
            user: _,
            sentinel_user: _,
            files: _,
        } = self;
        [password, token, nkey, credentials, sentinel_password].into_iter().flatten()
    }

    /// Returns the field for `part`, or `None` for the user's name, which is not a secret.
    fn secret_mut(&mut self, part: LoginPart) -> Option<&mut Option<SecretString>> {
        match part {
            LoginPart::User => None,
            LoginPart::Password => Some(&mut self.password),
            LoginPart::Token => Some(&mut self.token),
            LoginPart::Nkey => Some(&mut self.nkey),
            LoginPart::Credentials => Some(&mut self.credentials),
            LoginPart::SentinelPassword => Some(&mut self.sentinel_password),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_pipe_is_not_opened_again() {
        let pipe = std::env::temp_dir().join(format!("outboxd-pipe-{}", uuid::Uuid::now_v7()));
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let path = pipe.clone();
        let (sender, receiver) = std::sync::mpsc::channel();

        std::thread::spawn(move || sender.send(read_regular_file(&path)));

        assert_eq!(receiver.recv_timeout(std::time::Duration::from_secs(60)), Ok(None));
        std::fs::remove_file(pipe).unwrap();
    }

    #[test]
    fn a_url_file_gives_new_credentials_only_for_the_same_servers() {
        let options = BrokerOptions::from_url("amqp://u:p@a").unwrap();
        let file = std::env::temp_dir().join(format!("outboxd-url-{}", uuid::Uuid::now_v7()));
        let files = [LoginPart::User, LoginPart::Password];
        let files = files.map(|part| LoginFile { part, path: file.clone(), is_url: true }).into();
        options.login.store(Arc::new(Login { files, ..Login::clone(&options.login.load()) }));

        for (text, expected) in
            [("", "u p"), ("amqp://v:q@a\n", "v q"), ("amqp://w:r@b", "v q"), ("no URL", "v q")]
        {
            std::fs::write(&file, text).unwrap();

            let login = options.current_login();

            let user = login.user.as_ref().unwrap();
            let password = login.password.as_ref().unwrap();
            assert_eq!(format!("{user} {}", password.expose_secret()), expected, "{text}");
        }
        std::fs::remove_file(file).unwrap();
    }
}
