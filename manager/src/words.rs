//! Numbers in messages.

/// `1 partition`, or `2 partitions`.
pub(crate) fn partitions<N: std::fmt::Display>(count: N) -> String {
    match count.to_string() {
        one if one == "1" => "1 partition".to_owned(),
        count => format!("{count} partitions"),
    }
}
