//! The library's errors name its options. Operators know the flags and commands that stand for those.

/// Longer phrases come before those that they contain.
const WORDS: [(&str, &str); 14] = [
    ("`Trust::Certificates`", "--certs"),
    ("`Trust::Network`", "--insecure-listen"),
    ("`Authority` makes it", "`flotilla certs --help` says how to make it"),
    ("`Options::moved`", "--moved"),
    ("set `Recovery::moved`", "add --moved"),
    ("`Recovery::yes`", "--yes"),
    (" in `Recovery::groups`:", ": --group"),
    ("for the root group `Recovery::follower`", "for a manager --metadata-of"),
    ("following node", "broker"),
    ("backup of a voter", "backup of a manager"),
    (
        "Then give them their votes back with `add_voter`",
        "Brokers get their votes back by themselves, managers and ATMs with `replace`",
    ),
    ("`add_voter`", "`replace`"),
    ("`recover_log`", "`log recover --help`"),
    ("`verify_log`", "`log verify`"),
];

/// A message of the library, as our programs say it.
pub fn in_our_words(message: &str) -> String {
    WORDS.iter().fold(message.to_owned(), |message, (library, ours)| message.replace(library, ours))
}

#[cfg(test)]
mod tests {
    use raft_core::GroupId;
    use raft_net::StartError;
    use raft_net::raft_wal::OpenError;
    use raft_net::sans_io::{CatchUpError, RecoverError};

    use super::*;

    #[test]
    fn the_library_names_no_flag_and_our_programs_do() {
        let exposed = || StartError::Exposed { address: ([10, 0, 0, 1], 7).into() }.to_string();
        let only_copy = OpenError::OnlyCopy { group: GroupId::ROOT, file: "f".into(), offset: 0 };
        for (message, ours) in [
            (exposed(), "use certificates (--certs)"),
            (exposed(), "use --insecure-listen"),
            (OpenError::Copied { dir: "d".into() }.to_string(), "start once with --moved"),
            (OpenError::Copied { dir: "d".into() }.to_string(), "its votes with `replace`"),
            (only_copy.to_string(), "see `log recover --help`"),
            (RecoverError::Copied("d".into()).to_string(), "add --moved"),
            (RecoverError::NoSnapshot(GroupId::ROOT).to_string(), "for a manager --metadata-of"),
            (
                CatchUpError::NoSnapshot("d".into()).to_string(),
                "a newer broker, or recover a backup of a manager",
            ),
        ] {
            assert!(!message.contains("--") && !message.contains("broker"), "{message}");
            assert!(in_our_words(&message).contains(ours), "{message}");
        }
    }
}
