//! Reads keys for S3 from a file like `~/.aws/credentials`, or from the variables of AWS.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use flotilla_ops::input::trim;
use object_store::aws::AwsCredential;

use super::source::read_keys;
use crate::store::variables::Environment;

const NO_KEYS: &str = "the bucket needs keys: specify a key file with bucket-keys, or set AWS_ACCESS_KEY_ID and \
    AWS_SECRET_ACCESS_KEY. To use a cloud role instead, add role=web-identity, role=container or role=instance to the \
    query of its URL";

/// The keys, and the region if the file contains one.
pub(super) fn read(
    file: Option<&Path>,
    environment: Environment,
) -> Result<(AwsCredential, Option<String>), String> {
    if file.is_none()
        && let Some(keys) = credential(|name| environment.get(&name.to_ascii_uppercase()))
    {
        return Ok((keys, None));
    }

    let shared = environment.get("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
    let file = file.or(shared.as_deref()).ok_or(NO_KEYS)?;
    let profile = environment.get("AWS_PROFILE");
    let values = profile_of(&read_keys(file)?, profile.as_deref());

    let keys = credential(|name| values.get(name).cloned()).ok_or_else(|| {
        let profile = profile.as_deref().unwrap_or("default");
        format!(
            "{} must contain aws_access_key_id and aws_secret_access_key under [{profile}]",
            file.display()
        )
    })?;
    Ok((keys, values.get("region").cloned()))
}

fn credential(value: impl Fn(&str) -> Option<String>) -> Option<AwsCredential> {
    Some(AwsCredential {
        key_id: value("aws_access_key_id")?,
        secret_key: value("aws_secret_access_key")?,
        token: value("aws_session_token"),
    })
}

/// The values of a profile. Without a name, that is the default one or the only one.
fn profile_of(text: &str, name: Option<&str>) -> BTreeMap<String, String> {
    let mut profiles = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut current = "default".to_owned();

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
    use crate::store::variables::Variables;

    fn read(content: Option<&str>, variables: Variables) -> String {
        let dir = tempfile::tempdir().unwrap();
        let file = content.map(|_| dir.path().join("keys"));
        file.iter().zip(content).for_each(|(file, content)| std::fs::write(file, content).unwrap());
        match super::read(file.as_deref(), Environment(variables)) {
            Ok((keys, region)) => format!("{} {} {:?} {region:?}", keys.key_id, keys.secret_key, keys.token),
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
        assert_eq!(read(None, all), "ACC SEC Some(\"SES\") None");
        assert!(read(None, |_| None).contains("needs keys"));
        let why = read(Some("aws_secret_access_key=hidden"), all);
        assert!(why.ends_with("under [default]") && !why.contains("hidden"), "{why}");
    }
}
