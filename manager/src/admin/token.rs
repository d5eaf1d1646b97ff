//! The token of a manager, with which an operator may do everything: see `auth`.
//!
//! The token is in a file that only the manager's own user can read. Commands on the same machine find that file by
//! themselves, because the manager names it. For another machine, an operator copies the file.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use flotilla_ops::{input, rounds};
use subtle::ConstantTimeEq;
use tokio::sync::watch;
use uuid::Uuid;

use super::auth::credentials;

/// The name of the file in the data directory of a manager.
pub const TOKEN_FILE: &str = "admin-token";
/// The header in which a manager names its file to commands on the same machine.
pub(super) const NAMES_FILE: &str = "token-file";
/// The fewest characters of a token that an operator has chosen.
const MIN_LENGTH: usize = 16;
/// The most bytes of the file.
const MAX_BYTES: u64 = 4096;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The token of a manager.
#[derive(Clone)]
pub(crate) struct AdminToken {
    pub(super) file: PathBuf,
    token: watch::Sender<Arc<str>>,
}

impl AdminToken {
    /// Reads the token, or draws one if the file does not exist.
    pub(crate) fn open(file: &Path) -> io::Result<Self> {
        let file = std::path::absolute(file)?;
        if !file.try_exists()? {
            draw(&file)?;
        }
        Ok(Self { token: watch::Sender::new(read(&file)?.into()), file })
    }

    /// Follows the changes of the file, as long as it is polled.
    pub(crate) async fn keep_current(self) {
        let mut ticks = rounds::every(RELOAD_INTERVAL);
        let mut has_warned = false;
        let file = self.file.display();

        loop {
            ticks.tick().await;
            let token = self.clone();
            let Ok(reloaded) = tokio::task::spawn_blocking(move || token.reload()).await else { return };

            match &reloaded {
                Ok(true) => tracing::info!(%file, "the new admin token is in use"),
                Err(why) if !has_warned => {
                    tracing::warn!(%file, %why, "the previous admin token stays in use")
                }
                _ => {}
            }
            has_warned = reloaded.is_err();
        }
    }

    /// Returns whether the token has changed. Blocks on the disk.
    fn reload(&self) -> io::Result<bool> {
        // A pipe can be read only once.
        if !fs::metadata(&self.file)?.is_file() {
            return Ok(false);
        }

        let token: Arc<str> = read(&self.file)?.into();
        Ok(self.token.send_replace(token.clone()) != token)
    }

    pub(super) fn secret(&self) -> Arc<str> {
        self.token.borrow().clone()
    }

    pub(super) fn is_in(&self, headers: &HeaderMap) -> bool {
        credentials(headers, "Bearer").is_some_and(|token| is_same(token, &self.secret()))
    }
}

/// Creates the file with a new token. The file appears with its content, because this process may be killed, and another
/// manager may use the same file. If that one has created it meanwhile, its token stays.
fn draw(file: &Path) -> io::Result<()> {
    let part = file.with_extension(Uuid::new_v4().simple().to_string());
    let mut created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part)?;
    let token = format!("{}{}\n", Uuid::new_v4().simple(), Uuid::new_v4().simple());
    let named = created
        .write_all(token.as_bytes())
        .and_then(|()| created.sync_all())
        .and_then(|()| fs::hard_link(&part, file));
    fs::remove_file(&part)?;
    named.or_else(|why| if why.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(why) })
}

/// Reads the token in a file.
///
/// # Errors
/// If it cannot be read, or holds no token.
pub fn read(file: &Path) -> io::Result<String> {
    let text = input::read_text(file, MAX_BYTES)?;
    let token = text.trim();
    if token.len() < MIN_LENGTH || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let why = format!("the file must contain a single token of at least {MIN_LENGTH} letters and digits");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(token.to_owned())
}

/// Compares in a time that depends only on the lengths, so that a token cannot be guessed letter by letter.
fn is_same(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use axum::http::header::AUTHORIZATION;

    use super::*;

    #[test]
    fn a_token_is_drawn_once_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(TOKEN_FILE);
        let token = AdminToken::open(&file).unwrap();
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(AdminToken::open(&file).unwrap().secret(), token.secret());
        assert_eq!(read(&file).unwrap(), *token.secret());
        let with = |value: &str| HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]);
        for scheme in ["Bearer", "bearer", "BEARER"] {
            assert!(token.is_in(&with(&format!("{scheme} {}", token.secret()))), "{scheme}");
        }
        for wrong in ["", "Bearer", "Bearer ", &token.secret(), &format!("Bearer {}x", token.secret())] {
            assert!(!token.is_in(&with(wrong)), "{wrong}");
        }
    }

    #[test]
    fn a_reload_replaces_the_token_of_all_clones_unless_the_file_is_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(TOKEN_FILE);
        let token = AdminToken::open(&file).unwrap();
        let clone = token.clone();
        assert!(!token.reload().unwrap());

        fs::write(&file, "a-chosen-secret-word").unwrap();
        assert!(token.reload().unwrap());

        fs::write(&file, "").unwrap();
        assert!(token.reload().is_err());
        assert_eq!(*clone.secret(), *"a-chosen-secret-word");
    }

    /// One of them found the file still empty, and did not start.
    #[test]
    fn managers_that_start_at_the_same_time_share_a_new_file() {
        for _ in 0..20 {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join("shared");
            let together = std::sync::Barrier::new(4);
            let open = || {
                together.wait();
                AdminToken::open(&file).unwrap().secret()
            };
            let tokens: Vec<Arc<str>> = std::thread::scope(|scope| {
                let managers: Vec<_> = (0..4).map(|_| scope.spawn(open)).collect();
                managers.into_iter().map(|manager| manager.join().unwrap()).collect()
            });
            assert!(tokens.iter().all(|token| **token == read(&file).unwrap()));
            assert_eq!(fs::read_dir(&dir).unwrap().count(), 1, "nothing else stays");
        }
    }

    #[test]
    fn a_file_without_a_token_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("chosen");
        for text in ["", "short", "two words are no token", &"x".repeat(5000)] {
            fs::write(&file, text).unwrap();
            assert!(AdminToken::open(&file).is_err(), "{text}");
        }
        fs::write(&file, "  a-chosen-secret-word\n").unwrap();
        assert_eq!(*AdminToken::open(&file).unwrap().secret(), *"a-chosen-secret-word");
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert_eq!(
            read(Path::new("/dev/zero")).unwrap_err().to_string(),
            "the file is larger than 4096 bytes"
        );
    }

    #[test]
    fn a_bom_is_not_part_of_the_token() {
        let dir = tempfile::tempdir().unwrap();
        let (file, text) = (dir.path().join("chosen"), "\u{feff}a-chosen-secret-word\r\n");
        for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            fs::write(&file, bytes).unwrap();
            assert_eq!(read(&file).unwrap(), "a-chosen-secret-word");
        }
    }
}
