//! What a person may have meant by a key or a variable that is unknown.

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
