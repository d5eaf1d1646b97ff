//! Passwords on the command line. They come from a file, from standard input or from a terminal, and never from an
//! argument, which other users of the machine could see.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::os::fd::AsFd;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::input::{self, EncodingError};

/// The longest password, in bytes.
const MAX_BYTES: usize = 1024;

/// A password: 1 to 1024 bytes without control characters. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

/// Why there is no password.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PasswordError {
    /// It could not be read.
    #[error("cannot read the password: {0}")]
    Io(#[from] io::Error),
    /// It is not text.
    #[error("cannot read the password: {0}")]
    Encoding(#[from] EncodingError),
    /// No client could use it.
    #[error("invalid password: use one line of 1 to {MAX_BYTES} bytes without control characters")]
    Invalid,
    /// The process has no terminal.
    #[error("there is no terminal to ask for the password: add --password-file FILE")]
    NoTerminal,
    /// A new password was mistyped.
    #[error("the passwords differ, so nothing was changed")]
    Differ,
}

impl Password {
    /// Reads the first line of a file.
    ///
    /// # Errors
    /// See [`PasswordError`].
    pub fn from_file(path: &str) -> Result<Self, PasswordError> {
        Self::read(BufReader::new(File::open(path)?))
    }

    /// Asks at the process's terminal, so standard input stays free for a pipe.
    ///
    /// # Errors
    /// See [`PasswordError`].
    pub fn ask(question: &str) -> Result<Self, PasswordError> {
        let terminal = File::options().read(true).write(true).open("/dev/tty");
        let mut terminal = &terminal.map_err(|_| PasswordError::NoTerminal)?;
        silently(terminal, move || {
            write!(terminal, "{question}: ")?;
            let password = Self::read(BufReader::new(terminal));
            writeln!(terminal)?;
            password
        })?
    }

    /// Reads a new password from standard input. In a terminal it asks twice.
    ///
    /// # Errors
    /// See [`PasswordError`].
    pub fn read_new(user: &str) -> Result<Self, PasswordError> {
        if !io::stdin().is_terminal() {
            return Self::read(io::stdin().lock());
        }
        let [password, again] = silently(io::stdin(), || {
            [&format!("New password of {user}"), "Repeat the password"].map(|question| {
                let _ = write!(io::stderr(), "{question}: ");
                let password = Self::read(io::stdin().lock());
                crate::note!("");
                password
            })
        })?;
        let password = password?;
        if again? == password { Ok(password) } else { Err(PasswordError::Differ) }
    }

    /// Reads the first line, without a byte order mark.
    fn read(from: impl BufRead) -> Result<Self, PasswordError> {
        // Enough for the longest password in UTF-16, with a byte order mark and the end of the line.
        let (mut from, mut bytes) = (from.take(2 * (MAX_BYTES as u64 + 3)), Vec::new());
        from.read_until(b'\n', &mut bytes)?;
        if input::is_utf16(&bytes) {
            // There, that byte may be half of any character.
            from.read_to_end(&mut bytes)?;
        }
        let text = input::decode(&bytes)?;
        let line = text.split('\n').next().unwrap_or_default();
        let line = line.strip_suffix('\r').unwrap_or(line);
        let is_valid = (1..=MAX_BYTES).contains(&line.len()) && !line.contains(char::is_control);
        if is_valid { Ok(Self(line.to_owned())) } else { Err(PasswordError::Invalid) }
    }

    /// The password itself.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password")
    }
}

/// Runs `read` while the terminal shows nothing of what is typed.
fn silently<T>(terminal: impl AsFd, read: impl FnOnce() -> T) -> io::Result<T> {
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&terminal, OptionalActions::Flush, &silent)?;
    let read = read();
    tcsetattr(&terminal, OptionalActions::Flush, &before)?;
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_first_line() {
        for (input, password) in [("secret", "secret"), ("secret\n", "secret"), (" a b \r\nmore", " a b ")] {
            assert_eq!(Password::read(input.as_bytes()).unwrap().as_str(), password, "{input:?}");
        }
        let longest = "x".repeat(MAX_BYTES);
        assert!(Password::read(format!("{longest}\r\n").as_bytes()).is_ok());
        for input in ["", "\n", "a\tb", &format!("{longest}x\n"), &longest.repeat(3)] {
            assert!(matches!(Password::read(input.as_bytes()), Err(PasswordError::Invalid)));
        }
    }

    #[test]
    fn a_password_is_never_printed() {
        assert_eq!(format!("{:?}", Password::read("secret".as_bytes()).unwrap()), "Password");
    }

    #[test]
    fn a_bom_is_not_part_of_the_password() {
        let text = "\u{feff}上 secret\r\nmore";
        let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        for bytes in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(Password::read(&bytes[..]).unwrap().as_str(), "上 secret");
        }
        assert!(matches!(Password::read("\u{feff}\n".as_bytes()), Err(PasswordError::Invalid)));
        assert!(matches!(Password::read(&b"gr\xf6\xdfe"[..]), Err(PasswordError::Encoding(_))));
    }
}
