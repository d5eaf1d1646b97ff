//! The addresses and credentials of client commands, from a profile and the environment.
//!
//! They become the defaults of the commands' flags. So a flag overrides them, and [`target`] merges the two.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Command;

use crate::file::{self, Value};
use crate::layers::Environment;
use crate::target::{self, Choice, Doubts, LOGINS, Values};

/// Each key, and the id of the flag that it stands for.
const KEYS: [(&str, &str); 11] = [
    ("bootstrap", "bootstrap"),
    ("admin", "http"),
    ("certs", "certs"),
    ("user", "user"),
    ("password-file", "password_file"),
    ("client-cert", "client_cert"),
    ("client-key", "client_key"),
    ("oauth-token-file", "oauth_token_file"),
    ("token-file", "token_file"),
    ("schema-registry", "schema_registry"),
    ("schema-registry-login-file", "schema_registry_login_file"),
];
/// The commands that ask no running cluster, and so work with a broken profile.
const LOCAL: [&str; 8] = ["serve", "config", "dev", "log", "certs", "completions", "man", "help"];

/// Whether a variable with this key is for client commands.
pub(crate) fn is_key(key: &str) -> bool {
    key == "profile" || key == "profiles" || KEYS.iter().any(|(known, _)| *known == key)
}

/// Sets the defaults of the command that `args` name. Check the doubts once the flags are parsed.
pub(crate) fn apply(
    program: Command,
    args: impl IntoIterator<Item = OsString>,
    environment: &Environment,
) -> Result<(Command, Doubts), String> {
    // clap cannot parse the flags before it has their defaults.
    let args = args.into_iter().skip(1).map(|arg| arg.to_string_lossy().into_owned());
    let mut args = args.take_while(|arg| arg != "--");
    let mut choice = environment.get("profile").cloned().map_or(Choice::Default, Choice::Variable);
    let mut words = Vec::new();
    while let Some(arg) = args.next() {
        match arg.strip_prefix("--profile") {
            Some("") => choice = args.next().map_or(Choice::Default, Choice::Flag),
            Some(rest) if rest.starts_with('=') => choice = Choice::Flag(rest[1..].to_owned()),
            _ => words.push(arg),
        }
    }

    let is_client =
        |word: &&String| !LOCAL.contains(&word.as_str()) && program.find_subcommand(word).is_some();
    let Some(subject) = words.first().filter(is_client) else {
        let doubts =
            if let Choice::Flag(name) = &choice { Doubts::of_unread(name) } else { Doubts::default() };

        // No profile describes a cluster of `dev`, but a test can put its address into the variable.
        let admin: Values =
            environment.get("admin").map(|admin| ("admin", admin.clone())).into_iter().collect();
        return Ok((program.mut_subcommand("dev", |dev| with_defaults(dev, &admin)), doubts));
    };

    let profile = read(choice.name(), environment)?;
    let variables = KEYS.iter().filter_map(|(key, _)| Some((*key, environment.get(*key)?.clone()))).collect();
    let is_typed = |key: &str| words.iter().any(|word| word.split('=').next() == Some(&format!("--{key}")));
    let has_typed_login = is_typed("token-file") || LOGINS.iter().any(|keys| is_typed(keys[0]));
    let (values, doubts) = target::merge(&choice, profile, variables, has_typed_login);
    Ok((program.mut_subcommand(subject, |command| with_defaults(command, &values)), doubts))
}

/// Replaces `link ... --from PROFILE` by the flags that the profile stands for, unless they are given. An address has a port.
pub(crate) fn of_source(mut args: Vec<OsString>, environment: &Environment) -> Result<Vec<OsString>, String> {
    let words: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let place = |flag: &str| words.iter().position(|word| word.split('=').next() == Some(flag));
    let Some(at) = place("--from").filter(|at| words[..*at].iter().any(|word| word == "link")) else {
        return Ok(args);
    };
    let joined = words[at].strip_prefix("--from=").map(|name| (name, at));
    let name = joined.or_else(|| Some((words.get(at + 1)?.as_str(), at + 1)));
    let Some((name, last)) = name.filter(|(name, _)| !name.contains(':') && !name.starts_with('-')) else {
        return Ok(args);
    };
    let values = read(Some(name), environment)
        .map_err(|why| format!("--from must be HOST:PORT or the name of a profile: {why}"))?;
    let addresses =
        values.get("bootstrap").ok_or_else(|| format!("the profile '{name}' has no key 'bootstrap'"))?;
    let flag_of = |key: &str| format!("--from-{}", key.trim_start_matches("client-"));
    let has_typed_login = LOGINS.iter().any(|keys| place(&flag_of(keys[0])).is_some());
    let others = ["certs", "user", "password-file", "oauth-token-file", "client-cert", "client-key"]
        .into_iter()
        .filter(|key| !(has_typed_login && target::is_of_login(key)) && place(&flag_of(key)).is_none())
        .filter_map(|key| Some(format!("{}={}", flag_of(key), values.get(key)?)));
    args.splice(at..=last, others.chain([format!("--from={addresses}")]).map(OsString::from));
    Ok(args)
}

fn with_defaults(command: Command, values: &Values) -> Command {
    let value_of = |id: &str| match id {
        // Managers take no OAuth token. The command must not use the admin token in its place.
        "no_local_token" => values.contains_key("oauth-token-file").then(|| "true".to_owned()),
        _ => KEYS.iter().find(|(_, flag)| *flag == id).and_then(|(key, _)| values.get(key).cloned()),
    };
    command.mut_subcommands(|inner| with_defaults(inner, values)).mut_args(|arg| {
        match value_of(arg.get_id().as_str()).filter(|_| !arg.is_positional()) {
            Some(value) => arg.default_value(value),
            None => arg,
        }
    })
}

/// The values of a profile. Only one that was named must exist.
fn read(name: Option<&str>, environment: &Environment) -> Result<Values, String> {
    let home = || std::env::home_dir().unwrap_or_default().join(".config");
    let configs =
        std::env::var_os("XDG_CONFIG_HOME").filter(|dir| !dir.is_empty()).map_or_else(home, PathBuf::from);
    let chosen = environment.get("profiles").map(PathBuf::from);
    let path = chosen.clone().unwrap_or_else(|| configs.join("flotilla/profiles.toml"));
    if name.is_none() && chosen.is_none() && !path.exists() {
        return Ok(BTreeMap::new());
    }
    let mut profiles = BTreeMap::new();
    for profile in file::read(&path, file::Dots::Nest)? {
        let Value::Table(entries) = profile.value else {
            return Err(format!("{}: put this key into a table, such as [default]", profile.place));
        };
        let values = entries.iter().map(|entry| {
            let (key, text) = (entry.known(KEYS.iter().map(|(key, _)| *key))?, entry.text()?);
            Ok((
                key,
                if key == "certs" || key.starts_with("client-") || key.ends_with("-file") {
                    entry.place.resolve(text)
                } else {
                    text.to_owned()
                },
            ))
        });
        profiles.insert(profile.key, values.collect::<Result<BTreeMap<_, _>, String>>()?);
    }
    match (profiles.remove(name.unwrap_or("default")), name) {
        (None, Some(name)) => {
            let known = profiles.into_keys().collect::<Vec<_>>().join(", ");
            Err(format!("{} has no profile '{name}'. Available profiles: {known}", path.display()))
        }
        (values, _) => Ok(values.unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{Cli, leaf};

    const PROFILES: &str =
        "\u{feff}[default]\r\nbootstrap = ['a', 'b:1']\r\n[prod]\r\nbootstrap = 'p'\r\nadmin = 'm,n'";

    /// The values of a flag.
    fn flag(id: &str, file: &str, variables: &[(&str, &str)], line: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("profiles.toml");
        std::fs::write(&path, file).unwrap();
        let variables = variables.iter().copied().chain([("profiles", path.to_str().unwrap())]);
        let environment = variables.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let args = || line.split(' ').map(OsString::from);
        let (program, doubts) = apply(Cli::command(), args(), &environment)?;
        let matches = program.try_get_matches_from(args()).unwrap();
        doubts.check(leaf(&matches))?;
        Ok(leaf(&matches)
            .get_raw(id)
            .unwrap_or_default()
            .map(|value| value.to_str().unwrap())
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn a_flag_overrides_a_variable_and_that_overrides_the_profile() {
        let bootstrap = |variables, line| flag("bootstrap", PROFILES, variables, line).unwrap();
        assert_eq!(bootstrap(&[], "f topic list"), "a,b:1");
        assert_eq!(bootstrap(&[], "f --profile prod topic list"), "p");
        assert_eq!(bootstrap(&[("profile", "prod")], "f consume t"), "p");
        assert_eq!(bootstrap(&[("bootstrap", "v"), ("profile", "prod")], "f topic list"), "v");
        assert_eq!(bootstrap(&[("bootstrap", "v")], "f topic list -b x"), "x");
        assert_eq!(flag("http", PROFILES, &[], "f cluster status --profile prod").unwrap(), "m n");
        assert_eq!(flag("http", PROFILES, &[], "f cluster status --profile prod --admin x").unwrap(), "x");
    }

    #[test]
    fn a_login_on_the_command_line_replaces_the_whole_login_of_the_profile() {
        let file = "[default]\nclient-cert = '/c'\nclient-key = '/k'\ntoken-file = '/t'";
        let value = |id, line| flag(id, file, &[], line).unwrap();
        assert_eq!(value("client_key", "f cluster status"), "/k");
        assert_eq!(value("token_file", "f cluster status"), "/t");
        for id in ["client_cert", "client_key", "token_file"] {
            assert_eq!(value(id, "f cluster status --user=bob"), "");
        }
    }

    #[test]
    fn half_a_profile_does_not_reach_the_cluster_on_this_machine() {
        let file =
            "[brokers]\nbootstrap = 'p'\n[managers]\nadmin = 'm'\n[default]\nbootstrap = 'localhost:9092'";
        let http = |line| flag("http", file, &[], line);
        for line in ["f --profile brokers cluster config set a=1", "f cluster drain 1 --profile brokers"] {
            assert!(http(line).unwrap_err().contains("has the key 'bootstrap' but not 'admin'"), "{line}");
        }
        assert_eq!(http("f --profile brokers cluster config set a=1 --http x").unwrap(), "x");
        assert_eq!(http("f --profile brokers cluster config --http x set a=1").unwrap(), "x");
        assert!(http("f cluster status").unwrap().starts_with("127.0.0.1:8101"));
        assert!(http("f --profile managers dev kill 1").unwrap_err().contains("reads no profile"));

        let bootstrap = |line| flag("bootstrap", file, &[], line);
        assert!(
            bootstrap("f --profile managers topic delete t").unwrap_err().contains("but not 'bootstrap'")
        );
        assert_eq!(bootstrap("f --profile managers topic list -b x").unwrap(), "x");
    }

    #[test]
    fn a_variable_overrides_a_typed_profile_too() {
        let file = "[prod]\nbootstrap = 'p,q'\n[login]\nuser = 'ann'";
        let local = [("bootstrap", "v"), ("admin", "w")];
        assert_eq!(flag("bootstrap", file, &local, "f topic list --profile prod").unwrap(), "v");
        assert_eq!(flag("http", file, &local, "f cluster status --profile prod").unwrap(), "w");
        assert_eq!(flag("bootstrap", file, &local, "f topic list --profile prod -b x").unwrap(), "x");
        assert_eq!(flag("bootstrap", file, &local, "f topic list --profile login").unwrap(), "v");
        assert!(flag("bootstrap", file, &[("bootstrap", "q:9092")], "f topic list --profile prod").is_ok());
    }

    #[test]
    fn a_variable_adds_no_second_identity_to_a_profile() {
        let file = "[default]\nclient-cert = '/c'\nclient-key = '/k'\n[sso]\noauth-token-file = '/o'";
        assert_eq!(flag("token_file", file, &[("token-file", "/t")], "f cluster status").unwrap(), "");
        assert_eq!(flag("client_key", file, &[("user", "bob")], "f cluster status").unwrap(), "");
        let typed = flag("user", file, &[("user", "bob")], "f cluster status --profile default");
        assert_eq!(typed.unwrap(), "bob");
        assert_eq!(flag("no_local_token", file, &[], "f cluster status --profile sso").unwrap(), "true");
    }

    #[test]
    fn a_mistake_in_a_profile_stops_only_client_commands() {
        let error = |file, line| flag("bootstrap", file, &[], line).unwrap_err();
        assert!(
            error(PROFILES, "f topic list --profile test").ends_with("Available profiles: default, prod")
        );
        assert!(error("[a]\nbootsrap = 'x'", "f topic list").contains("line 2: unknown key 'bootsrap'"));
        assert_eq!(flag("id", "nonsense", &[], "f serve").unwrap(), "1");
    }
}
