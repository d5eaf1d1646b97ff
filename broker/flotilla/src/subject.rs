//! Kafka's tools name a topic with `--topic` and a group with `--group`, where our commands take an argument.

use std::ffi::OsString;

use clap::Command;

/// Rewrites `consume --json --topic orders` as `consume orders --json`, and likewise for all commands that are about
/// one topic or group. Clap has no argument that is both a flag and positional.
pub(crate) fn as_argument(program: &Command, mut args: Vec<OsString>) -> Vec<OsString> {
    let (mut command, mut flag, mut after) = (program, None, 1);
    while let Some(arg) = args.get(after).and_then(|arg| arg.to_str()) {
        match command.find_subcommand(arg) {
            Some(inner) => {
                flag = flag.or(match inner.get_name() {
                    "produce" | "consume" | "topic" => Some("--topic"),
                    "group" => Some("--group"),
                    _ => None,
                });
                command = inner;
            }
            None if arg == "--profile" => after += 1,
            None if arg.starts_with("--profile=") => {}
            None => break,
        }
        after += 1;
    }
    let Some(flag) = flag.filter(|_| command.get_positionals().next().is_some()) else { return args };
    for at in after..args.iter().position(|arg| arg == "--").unwrap_or(args.len()) {
        let (name, end) = match args[at].to_str().and_then(|arg| arg.strip_prefix(flag)) {
            Some("") if at + 1 < args.len() => (args[at + 1].clone(), at + 2),
            Some(rest) if rest.starts_with('=') => (rest[1..].into(), at + 1),
            _ => continue,
        };
        args.drain(at..end);
        args.insert(after, name);
        break;
    }
    args
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn rewritten(line: &str) -> String {
        let args = std::iter::once("flotilla").chain(line.split(' ')).map(OsString::from).collect();
        as_argument(&crate::Cli::command(), args)[1..].join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn the_flag_of_the_subject_becomes_the_first_argument() {
        for (typed, meant) in [
            ("consume --group g --topic t", "consume t --group g"),
            ("produce record --topic=t", "produce t record"),
            (
                "--profile p topic create --topic-config a=1 --topic t",
                "--profile p topic create t --topic-config a=1",
            ),
            ("group reset-offsets --topic t --group g", "group reset-offsets g --topic t"),
        ] {
            assert_eq!(rewritten(typed), meant);
        }
    }

    #[test]
    fn other_lines_stay_as_they_are() {
        for line in [
            "acl allow ann read --topic t",
            "topic list --topic t",
            "produce t -- --topic x",
            "consume --topic",
            "--profile",
        ] {
            assert_eq!(rewritten(line), line);
        }
    }
}
