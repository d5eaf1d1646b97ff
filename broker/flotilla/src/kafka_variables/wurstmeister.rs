//! Files for `wurstmeister/kafka` mount their volume at `/kafka`. Other files mount scripts there.

use std::fs;
use std::path::Path;

use flotilla_ops::flags::data_dir;

/// A new named volume gets this directory from the image. In a folder of the host, the node creates it.
pub(super) const DIRECTORY: &str = "/kafka/kafka-logs";

/// Whether the data belongs in `directory` if a writable volume contains it. A node that has data in either place keeps
/// that place.
pub(super) fn is_for_data(directory: &Path, default: &Path) -> bool {
    let may_use = || directory.is_dir() || directory.parent().is_some_and(has_no_other_use);

    has_data(directory) || may_use() && !has_data(default)
}

fn has_data(directory: &Path) -> bool {
    let mut roles = [data_dir::BROKER, data_dir::MANAGER].into_iter();
    roles.any(|role| data_dir::holds_node(&data_dir::of(directory, role)))
}

/// Whether the volume is empty, except for files such as `.gitkeep`, and Kafka's own `kafka-logs-HOST`.
fn has_no_other_use(volume: &Path) -> bool {
    let is_expected = |entry: fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with('.') || name.starts_with("kafka-logs") || name == "lost+found"
    };

    fs::read_dir(volume).is_ok_and(|entries| entries.flatten().all(is_expected))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_gets_the_data_unless_it_has_other_files_or_the_data_is_elsewhere() {
        for (files, expected) in [
            (&[][..], true),
            (&["kafka/.gitkeep", "kafka/lost+found/1", "kafka/kafka-logs-f00/meta.properties"], true),
            (&["kafka/topics.sh"], false),
            (&["kafka/notes.txt", "kafka/kafka-logs/notes.txt"], true),
            (&["default/broker/identity"], false),
            (&["default/broker/identity", "kafka/kafka-logs/manager/identity"], true),
        ] {
            let root = tempfile::tempdir().unwrap();
            fs::create_dir(root.path().join("kafka")).unwrap();
            for file in files.iter().map(|file| root.path().join(file)) {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }

            let directory = root.path().join("kafka/kafka-logs");
            assert_eq!(is_for_data(&directory, &root.path().join("default")), expected, "{files:?}");
        }
    }
}
