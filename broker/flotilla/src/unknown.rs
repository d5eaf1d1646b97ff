//! What a person may have meant by a key or a variable that is unknown.

use broker::cli::ListenerSetting;
use flotilla_ops::input;
use manager_metadata::configs::cluster;

/// The setting or cluster config that an unknown key is closest to, and the distance. `key` has `-` between its words.
pub(crate) fn nearest<'a>(key: &str, settings: impl Iterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    let config = input::nearest(&key.replace('-', "."), cluster::all().map(|config| config.name));
    [input::nearest(key, settings), config].into_iter().flatten().min_by_key(|(_, distance)| *distance)
}

/// Whether Kubernetes may have set this variable, as it sets `FLOTILLA_PORT` and others for a service of that name.
pub(crate) fn is_of_service(key: &str) -> bool {
    key.split('-').any(|word| word == "port" || word == "service")
}

/// Why a key that was meant for a listener is invalid. `None` if the key was meant for something else. `key` has `-`
/// between its words.
pub(crate) fn listener_mistake(key: &str) -> Option<String> {
    let (first, rest) = key.split_once('-')?;
    let (_, edits) = input::nearest(first, ["listener"])?;
    let is_of_kafka =
        rest == "security-protocol-map" || rest.starts_with("name-") && rest.split('-').count() > 2;
    if edits > 2 || first == "listen" || is_of_kafka {
        return None;
    }

    match ListenerSetting::new(rest, "") {
        Ok(setting) => Some(format!("did you mean {}?", setting.full_key())),
        Err(why) => Some(why),
    }
}

/// Whether this variable has exactly one of the forms that Kubernetes sets for a service. Unlike [`is_of_service`], a
/// listener's name with the word `port` or `service` is not enough.
pub(crate) fn has_form_of_service(key: &str) -> bool {
    let has_port_number =
        key.split("-port-").skip(1).any(|rest| rest.starts_with(|it: char| it.is_ascii_digit()));
    has_port_number
        || key.ends_with("-port")
        || key.ends_with("-service-host")
        || key.contains("-service-port-")
}
