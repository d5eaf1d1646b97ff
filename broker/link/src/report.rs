//! The differences between two clusters, and which of them the user has accepted.

use std::fmt;
use std::str::FromStr;

use flotilla_ops::table::count;

/// How many names a line lists.
const NAMED: usize = 10;

/// The kind of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A topic has no copy, or another topic is in the way.
    Missing,
    /// The source has deleted or replaced the topic of a copy.
    Gone,
    /// An answer may lack topics or groups.
    Unlisted,
    /// Offsets are not copied yet, or a partition has stopped.
    Records,
    /// The log start offsets differ.
    Start,
    /// Records were deleted before they were copied.
    Missed,
    /// Records differ.
    Contents,
    /// The configs of a topic or a share group differ.
    Configs,
    /// The position of a group differs, or cannot be read.
    Group,
    /// An ACL is missing, or was revoked only at the source.
    Acl,
    /// The source has received other records since the cutover.
    Foreign,
}

impl Kind {
    const ALL: [Self; 11] = [
        Self::Missing,
        Self::Gone,
        Self::Unlisted,
        Self::Records,
        Self::Start,
        Self::Missed,
        Self::Contents,
        Self::Configs,
        Self::Group,
        Self::Acl,
        Self::Foreign,
    ];

    /// Its name in `--accept` and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Gone => "gone",
            Self::Unlisted => "unlisted",
            Self::Records => "records",
            Self::Start => "start",
            Self::Missed => "missed",
            Self::Contents => "contents",
            Self::Configs => "configs",
            Self::Group => "group",
            Self::Acl => "acl",
            Self::Foreign => "foreign",
        }
    }

    /// Whether the name of such a difference is that of a topic whose records may differ.
    pub(crate) fn is_about_records(self) -> bool {
        !matches!(self, Self::Unlisted | Self::Configs | Self::Group | Self::Acl)
    }
}

/// Something that is missing, skipped or different, or that could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Its kind.
    pub kind: Kind,
    /// The topic, the group or the principal. For [`Kind::Unlisted`] it is `topics` or `groups`.
    pub name: String,
    /// A sentence that stands alone, with the remedy if there is one.
    pub text: String,
    /// Whether the user has accepted it.
    pub is_accepted: bool,
}

impl Difference {
    pub(crate) fn new(kind: Kind, name: &str, text: String) -> Self {
        Self { kind, name: name.to_owned(), text, is_accepted: false }
    }

    /// The narrowest value of `--accept` that accepts it.
    pub fn accept(&self) -> Accept {
        Accept { kind: self.kind, name: Some(self.name.clone()) }
    }
}

/// A value of `--accept`: `KIND:NAME`, or `KIND` for all names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Accept {
    kind: Kind,
    name: Option<String>,
}

impl FromStr for Accept {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = match text.split_once(':') {
            Some((kind, name)) => (kind, Some(name.to_owned())),
            None => (text, None),
        };
        let kind = Kind::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(kind.trim()));
        let unknown = || {
            format!("use KIND:NAME or KIND, with one of the kinds {}", Kind::ALL.map(Kind::name).join(", "))
        };
        Ok(Self { kind: kind.ok_or_else(unknown)?, name })
    }
}

impl fmt::Display for Accept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())?;
        self.name.iter().try_for_each(|name| write!(f, ":{name}"))
    }
}

/// What a command has found.
#[derive(Debug, Default)]
pub struct Report {
    /// The command fails unless all of them are accepted.
    pub differences: Vec<Difference>,
    /// What the user should know, although it is part of an ordinary move.
    pub warnings: Vec<String>,
    accepted: Vec<Accept>,
}

impl Report {
    pub(crate) fn accepting(accepted: &[Accept]) -> Self {
        Self { accepted: accepted.to_vec(), ..Self::default() }
    }

    /// The differences that the user has not accepted.
    pub fn open(&self) -> impl Iterator<Item = &Difference> {
        self.differences.iter().filter(|difference| !difference.is_accepted)
    }

    /// Whether the command may succeed.
    pub fn is_accepted(&self) -> bool {
        self.open().next().is_none()
    }

    pub(crate) fn accepts(&self, difference: &Difference) -> bool {
        self.accepted.iter().any(|accept| {
            accept.kind == difference.kind && accept.name.as_ref().is_none_or(|name| *name == difference.name)
        })
    }

    pub(crate) fn add(&mut self, kind: Kind, name: &str, text: String) {
        self.extend([Difference::new(kind, name, text)]);
    }

    pub(crate) fn extend(&mut self, differences: impl IntoIterator<Item = Difference>) {
        for mut difference in differences {
            difference.is_accepted |= self.accepts(&difference);
            self.differences.push(difference);
        }
    }
}

/// Such as `2 users (ann, bob)`.
pub(crate) fn named(names: &[String], noun: &str) -> String {
    let more = if names.len() > NAMED { ", ..." } else { "" };
    format!("{} ({}{more})", count(names.len(), noun), names[..names.len().min(NAMED)].join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_accepted_only_by_its_kind_and_its_name() {
        let accepted = ["Missed:orders", "acl", "group:a:b"].map(|text| text.parse().unwrap());
        let mut report = Report::accepting(&accepted);
        let found = [
            (Kind::Missed, "orders"),
            (Kind::Missed, "orders2"),
            (Kind::Records, "orders"),
            (Kind::Acl, "User:ann"),
            (Kind::Group, "a:b"),
        ];
        for (kind, name) in found {
            report.add(kind, name, String::new());
        }

        let open: Vec<_> = report.open().map(|difference| difference.accept().to_string()).collect();
        assert_eq!(open, ["missed:orders2", "records:orders"]);
        assert!("orders".parse::<Accept>().is_err());
    }
}
