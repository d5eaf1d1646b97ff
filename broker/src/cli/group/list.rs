//! `group list`: all groups with their lag.

use std::io::Write;
use std::time::Duration;

use broker_client::groups::{GroupList, share};
use flotilla_ops::note;
use flotilla_ops::table::Table;
use serde_json::json;
use tokio::time::Instant;

use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, client, for_display};
use crate::cli::failure::Failure;

/// How long a broker may take for one request, and for all its groups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const LIST_TIMEOUT: Duration = Duration::from_secs(120);

/// Fails rather than leave some groups out, if it knows the coordinators.
pub(super) fn run(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = client(at).with_timeout(REQUEST_TIMEOUT);
    let GroupList { groups, gaps, silent } =
        client.list_groups(|_| true, usize::MAX, Instant::now() + LIST_TIMEOUT).wait()?;
    if let Some(gap) = gaps.first() {
        return Err(Failure::new(format!("cannot list all groups: {gap}"))
            .hint("try again in a moment. `flotilla cluster status` shows whether any brokers are down"));
    }
    for broker in silent {
        note!("Hint: broker {} did not respond, so groups may be missing", broker.0);
    }
    let lags = for_display(&client).lags(&groups).wait();
    if at.json {
        let rows = groups.iter().zip(lags).map(|(group, lag)| {
            json!({"group": group.name, "state": group.state, "type": group.protocol_type,
                   "group-type": group.group_type.as_str(), "lag": lag.total, "lag-at-least": lag.at_least(),
                   "redrive-position": group.is_redrive_position(),
                   "records": lag.records.map(|it| share::counts(&it, '-'))})
        });
        return Ok(writeln!(out, "{}", json!(rows.collect::<Vec<_>>()))?);
    }
    if groups.is_empty() {
        note!("{}", at.none("groups"));
        return Ok(());
    }
    let mut table = Table::new(["GROUP", "STATE", "TYPE", "PROTOCOL", "LAG"]).aligned_by_column();
    for (group, lag) in groups.iter().zip(lags) {
        let protocol = match group.protocol_type.as_str() {
            _ if group.is_redrive_position() => "redrive",
            "" => "-",
            protocol => protocol,
        };
        let lag = match (lag.total, lag.at_least()) {
            (Some(total), _) => total.to_string(),
            (None, Some(known)) => format!("{known} or more"),
            (None, None) => "-".to_owned(),
        };
        let cells: [&str; 5] = [&group.name, &group.state, group.group_type.as_str(), protocol, &lag];
        table.row(cells.map(str::to_owned));
    }
    Ok(write!(out, "{table}")?)
}
