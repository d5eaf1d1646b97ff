//! How much memory this process may use: what the operator has set, or else what its cgroup or the machine has.

use std::fmt;
use std::fs::read_to_string;
use std::path::Path;

use crate::input::units::{self, UnitError};

/// The lowest setting. Buffers of fixed size would not leave room for one large batch below it.
pub const MIN_BYTES: u64 = 256_000_000;
/// What counts on a system that tells nothing.
const ASSUMED_BYTES: u64 = 8 << 30;
const MIB: u64 = 1 << 20;

/// The memory of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// In bytes.
    pub bytes: u64,
    /// Where that number comes from.
    pub source: Source,
}

/// What has decided the memory of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The operator.
    Setting,
    /// The lowest limit of its cgroup and that cgroup's ancestors.
    Cgroup,
    /// The size of the machine.
    Machine,
    /// The system does not tell.
    Assumed,
}

impl Memory {
    /// The setting if there is one, or else [`Memory::detect`].
    pub fn chosen(setting: Option<u64>) -> Self {
        setting.map_or_else(Self::detect, |bytes| Self { bytes, source: Source::Setting })
    }

    /// The limit of this process's cgroup, of version 1 or 2, or the machine's memory if that is less.
    pub fn detect() -> Self {
        Self::detect_in(&|path| read_to_string(path).ok())
    }

    fn detect_in(read: &Files<'_>) -> Self {
        let machine = machine(read).map(|bytes| Self { bytes, source: Source::Machine });
        let cgroup = cgroup(read).map(|bytes| Self { bytes, source: Source::Cgroup });
        let lowest = machine.into_iter().chain(cgroup).min_by_key(|memory| memory.bytes);
        lowest.unwrap_or(Self { bytes: ASSUMED_BYTES, source: Source::Assumed })
    }

    /// The size as a value of the setting, in whole MiB.
    pub fn as_setting(&self) -> String {
        format!("{}MiB", self.bytes.max(MIN_BYTES.next_multiple_of(MIB)) / MIB)
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Setting => "the setting",
            Self::Cgroup => "the cgroup's limit",
            Self::Machine => "the machine's memory",
            Self::Assumed => "assumed, because the system does not report it",
        })
    }
}

/// Parses the setting. A number alone counts in bytes.
///
/// # Errors
/// See [`UnitError`]. Less than [`MIN_BYTES`] is refused.
pub fn parse(text: &str) -> Result<u64, UnitError> {
    match units::size(text, 1)? {
        ..MIN_BYTES => Err(UnitError::Range("at least 256MB, with a unit as in 512MiB or 4G")),
        bytes => Ok(bytes),
    }
}

/// The resident memory of this process in bytes, without mapped files. `None` without Linux's `/proc`.
pub fn resident() -> Option<u64> {
    kibibytes(&read_to_string("/proc/self/status").ok()?, "RssAnon:")
}

/// Reads a file.
type Files<'a> = dyn Fn(&Path) -> Option<String> + 'a;

fn machine(read: &Files<'_>) -> Option<u64> {
    kibibytes(&read(Path::new("/proc/meminfo"))?, "MemTotal:")
}

fn cgroup(read: &Files<'_>) -> Option<u64> {
    let (groups, mounts) = (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    mounts.lines().filter_map(|mount| lowest_limit(mount, &groups, read)).min()
}

/// The lowest limit that a line of `mountinfo` shows for this process. `None` if it mounts something else.
fn lowest_limit(mount: &str, groups: &str, read: &Files<'_>) -> Option<u64> {
    let (place, file_system) = mount.split_once(" - ")?;
    let (controller, files): (_, &[&str]) = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => ("", &["memory.max", "memory.high"]),
        ["cgroup", _, options] if has(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let [_, _, _, root, top, ..] = place.split(' ').collect::<Vec<_>>()[..] else { return None };
    let group = groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller).then_some(Path::new(path))
    })?;
    // A container may see only its own part of the hierarchy.
    let own = Path::new(top).join(group.strip_prefix(root).unwrap_or(Path::new("")));
    let visible = own.ancestors().take_while(|dir| dir.starts_with(top));
    let limits =
        visible.flat_map(|dir| files.iter().filter_map(|file| read(&dir.join(file))?.trim().parse().ok()));
    // Version 1 also tells the limit of the ancestors that are not mounted.
    let inherited =
        read(&own.join("memory.stat")).and_then(|stat| number(&stat, "hierarchical_memory_limit "));
    limits.chain(inherited).min()
}

fn has(list: &str, item: &str) -> bool {
    list.split(',').any(|listed| listed == item)
}

fn kibibytes(text: &str, name: &str) -> Option<u64> {
    number(text, name)?.checked_mul(1024)
}

/// The first word after `name` in the line that begins with it.
fn number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: (&str, &str) = ("/proc/self/mountinfo", "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw");
    const MACHINE: (&str, &str) = ("/proc/meminfo", "MemTotal:       4194304 kB\nMemFree: 1 kB");

    fn detected(files: &[(&str, &str)]) -> (u64, Source) {
        let read = |path: &Path| files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned());
        let Memory { bytes, source } = Memory::detect_in(&read);
        (bytes / MIB, source)
    }

    #[test]
    fn the_lowest_limit_of_all_ancestors_counts() {
        let service = [
            V2,
            MACHINE,
            ("/proc/self/cgroup", "0::/a.slice/b.service\n"),
            ("/cg/a.slice/b.service/memory.max", "max\n"),
        ];
        assert_eq!(detected(&service), (4096, Source::Machine));
        for (file, bytes, expected) in [
            ("/cg/a.slice/memory.max", "536870912\n", (512, Source::Cgroup)),
            ("/cg/a.slice/b.service/memory.high", "1073741824\n", (1024, Source::Cgroup)),
            ("/cg/a.slice/memory.max", "68719476736\n", (4096, Source::Machine)),
            ("/cg/other.slice/memory.max", "536870912\n", (4096, Source::Machine)),
        ] {
            assert_eq!(detected(&[&service[..], &[(file, bytes)]].concat()), expected, "{file}");
        }
    }

    #[test]
    fn a_container_finds_its_limit_at_the_mount_point() {
        let namespace = [V2, MACHINE, ("/proc/self/cgroup", "0::/\n"), ("/cg/memory.max", "536870912")];
        assert_eq!(detected(&namespace), (512, Source::Cgroup));
        let mounts = "3 2 0:3 /docker/c /cg/cpu ro - cgroup cgroup rw,cpu\n\
                      4 2 0:4 /docker/c /cg/memory ro - cgroup cgroup rw,memory";
        let version_1 = [
            MACHINE,
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", "5:cpu:/elsewhere\n4:memory:/docker/c\n0::/"),
            ("/cg/memory/memory.limit_in_bytes", "1073741824"),
        ];
        assert_eq!(detected(&version_1), (1024, Source::Cgroup));
        let pod = ("/cg/memory/memory.stat", "rss 1\nhierarchical_memory_limit 536870912\n");
        assert_eq!(detected(&[&version_1[..], &[pod]].concat()), (512, Source::Cgroup));
    }

    #[test]
    fn a_system_that_tells_nothing_counts_as_large() {
        assert_eq!(detected(&[]), (8192, Source::Assumed));
    }

    #[test]
    fn a_number_that_lacks_its_unit_is_refused() {
        assert_eq!(
            ["512Mi", "536870912", "1 GB"].map(parse),
            [Ok(512 * MIB), Ok(512 * MIB), Ok(1_000_000_000)]
        );
        assert!(["512", "0", "100MiB", "-1", "50%"].iter().all(|text| parse(text).is_err()));
        assert!(parse(&Memory { bytes: 1, source: Source::Cgroup }.as_setting()).is_ok());
    }
}
