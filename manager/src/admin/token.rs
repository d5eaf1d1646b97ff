//! The token of a manager, with which an operator may do everything: see `auth`.
//!
//! The token is in a file that only the manager's own user can read. Commands on the same machine find that file by
//! themselves, because the manager names it. For another machine, an operator copies the file.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use flotilla_ops::input;
use subtle::ConstantTimeEq;
use uuid::Uuid;

/// The name of the file in the data directory of a manager.
pub const TOKEN_FILE: &str = "admin-token";
/// The header in which a manager names its file to commands on the same machine.
pub(super) const NAMES_FILE: &str = "token-file";
/// The fewest characters of a token that an operator has chosen.
const MIN_LENGTH: usize = 16;
/// The most bytes of the file.
const MAX_BYTES: u64 = 4096;

/// The token of a manager.
#[derive(Clone)]
pub(crate) struct AdminToken {
    pub(super) file: PathBuf,
    token: Arc<str>,
}

impl AdminToken {
    /// Reads the token, or draws one if the file does not exist.
    pub(crate) fn open(file: &Path) -> io::Result<Self> {
        let file = std::path::absolute(file)?;
        if !file.try_exists()? {
            draw(&file)?;
        }
        Ok(Self { token: read(&file)?.into(), file })
    }

    #[cfg(test)]
    pub(super) fn secret(&self) -> &str {
        &self.token
    }

    pub(super) fn is_in(&self, headers: &HeaderMap) -> bool {
        let value = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        value.and_then(|value| value.strip_prefix("Bearer ")).is_some_and(|token| is_same(token, &self.token))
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

    use super::*;

    #[test]
    fn a_token_is_drawn_once_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(TOKEN_FILE);
        let token = AdminToken::open(&file).unwrap();
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(AdminToken::open(&file).unwrap().token, token.token);
        assert_eq!(read(&file).unwrap(), *token.token);
        let with = |value: &str| HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]);
        assert!(token.is_in(&with(&format!("Bearer {}", token.token))));
        for wrong in ["", "Bearer", "Bearer ", &token.token, &format!("Bearer {}x", token.token)] {
            assert!(!token.is_in(&with(wrong)), "{wrong}");
        }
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
                AdminToken::open(&file).unwrap().token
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
        assert_eq!(*AdminToken::open(&file).unwrap().token, *"a-chosen-secret-word");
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
