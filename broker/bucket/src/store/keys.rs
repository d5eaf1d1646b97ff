//! The keys of a bucket, from a file or from the variables of AWS. No metadata service is ever asked.

use std::collections::BTreeMap;
use std::path::PathBuf;

use flotilla_ops::input::{read_text, trim};
use rusty_s3::Credentials;

use super::Variables;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Where the keys are.
#[derive(Debug)]
pub(super) struct KeySource {
    pub(super) file: Option<PathBuf>,
    pub(super) variables: Variables,
}

impl KeySource {
    /// The keys, and the region if that is named beside them.
    pub(super) fn read(&self) -> Result<(Credentials, Option<String>), String> {
        let variable =
            |name: &str| (self.variables)(name).map(|it| trim(&it).to_owned()).filter(|it| !it.is_empty());
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let of_variables = || credentials(|name| variable(&name.to_ascii_uppercase()));
        if let Some(keys) = of_variables().filter(|_| self.file.is_none()) {
            return Ok((keys, region));
        }
        let file = self.file.clone().or_else(|| variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from)).ok_or(
            "the bucket needs keys: name their file with bucket-keys, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        )?;
        let (name, profile) = (file.display(), variable("AWS_PROFILE"));
        let text = read_text(&file, FILE_BYTES_MAX)
            .map_err(|why| format!("cannot read the keys in {name}: {why}"))?;
        let values = profile_of(&text, profile.as_deref());
        let keys = credentials(|name| values.get(name).cloned()).ok_or_else(|| {
            let profile = profile.as_deref().unwrap_or("default");
            format!("{name} must have aws_access_key_id and aws_secret_access_key under [{profile}]")
        })?;
        Ok((keys, values.get("region").cloned().or(region)))
    }
}

fn credentials(value: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    let (key, secret) = (value("aws_access_key_id")?, value("aws_secret_access_key")?);
    Some(match value("aws_session_token") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

/// The values of a profile. Without a name, that is the default one or the only one.
fn profile_of(text: &str, name: Option<&str>) -> BTreeMap<String, String> {
    let (mut profiles, mut current) = (BTreeMap::<_, BTreeMap<_, _>>::new(), "default".to_owned());
    for line in text.lines().map(trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((heading, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            current = trim(heading.trim_start_matches("profile ")).to_ascii_lowercase();
        } else if let Some((key, value)) = line.split_once('=') {
            // No key has a space, so the rest is a comment.
            let value =
                value.split_whitespace().next().map(|value| value.trim_matches(['"', '\'']).to_owned());
            let value =
                value.filter(|value| !value.is_empty()).map(|value| (trim(key).to_ascii_lowercase(), value));
            profiles.entry(current.clone()).or_default().extend(value);
        }
    }
    let found = match name {
        None if profiles.len() == 1 => profiles.pop_first().map(|(_, values)| values),
        _ => profiles.remove(&name.unwrap_or("default").to_ascii_lowercase()),
    };
    found.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: Option<&str>, variables: Variables) -> String {
        let dir = tempfile::tempdir().unwrap();
        let file = content.map(|_| dir.path().join("keys"));
        file.iter().zip(content).for_each(|(file, content)| std::fs::write(file, content).unwrap());
        match (KeySource { file, variables }).read() {
            Ok((keys, region)) => format!("{} {} {:?} {region:?}", keys.key(), keys.secret(), keys.token()),
            Err(why) => why,
        }
    }

    #[test]
    fn a_file_works_as_people_save_it() {
        let two = "[other]\naws_access_key_id=x\naws_secret_access_key=y\n[default]\naws_access_key_id=a\naws_secret_access_key=b/+=";
        for content in [
            two,
            "\u{feff}# keys\r\n[Backup]\r\nAWS_ACCESS_KEY_ID = \"a\"\r\naws_secret_access_key = b/+=  # new\r\n",
            "aws_access_key_id=a\naws_secret_access_key=b/+=\naws_session_token=",
        ] {
            assert_eq!(read(Some(content), |_| None), "a b/+= None None");
        }
        assert_eq!(read(Some(two), |name| (name == "AWS_PROFILE").then(|| "other".into())), "x y None None");
    }

    #[test]
    fn variables_serve_without_a_file_and_no_error_has_a_secret() {
        let all: Variables = |name| (name != "AWS_PROFILE").then(|| name[4..7].to_owned());
        assert_eq!(read(None, all), "ACC SEC Some(\"SES\") Some(\"REG\")");
        assert!(read(None, |_| None).contains("needs keys"));
        let why = read(Some("aws_secret_access_key=hidden"), all);
        assert!(why.ends_with("under [default]") && !why.contains("hidden"), "{why}");
    }
}
