//! `link run --dry-run`: what a link would copy, and what it would not.

use broker_core::record::Isolation;
use kafka_protocol::messages::{
    DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest, ListTransactionsRequest,
};

use crate::acls;
use crate::configs::Wanted;
use crate::groups::Groups;
use crate::link::{Error, Link};

/// What a link would do.
#[derive(Debug, Default)]
pub struct Preview {
    /// The topics that it would follow, each with its numbers of partitions and of records at the source.
    pub topics: Vec<(String, i32, i64)>,
    /// The groups whose offsets it would copy.
    pub groups: Vec<String>,
    /// How many ACLs it would copy.
    pub acls: usize,
    /// What it cannot copy, and what Flotilla does not support.
    pub warnings: Vec<String>,
}

impl Link {
    /// Changes nothing in either cluster.
    ///
    /// # Errors
    /// If it cannot list the topics of both, or their offsets at the source.
    pub async fn preview(&self) -> Result<Preview, Error> {
        let survey = self.survey().await?;
        let mut preview = Preview { warnings: survey.problems.clone(), ..Preview::default() };
        for (name, topic) in
            survey.absent.iter().chain(survey.linked.iter().map(|(name, pair)| (name, &pair.source)))
        {
            let bounds = self.source.bounds(&topic.partitions(name), Isolation::ReadCommitted).await;
            let records = bounds
                .complete()
                .map_err(Error::Source)?
                .values()
                .map(|it| it.records())
                .fold(0, i64::saturating_add);
            preview.topics.push((name.clone(), topic.partitions, records));
            preview.warnings.extend(
                Wanted::of(&topic.configs)
                    .unsupported
                    .iter()
                    .map(|what| format!("topic '{name}' has {what}")),
            );
        }
        preview.topics.sort_unstable();
        preview.warnings.extend(
            survey.orphaned.keys().map(|name| format!("topic '{name}' here copies one that is gone")),
        );

        let groups = Groups::read(&self.source, &self.groups, false).await;
        preview.warnings.extend(groups.gaps.iter().map(|gap| format!("at the source, {gap}")));
        for group in groups.listed {
            if group.protocol_type == "streams" {
                let name = &group.name;
                preview.warnings.push(format!(
                    "group '{name}' has group.protocol=streams: run it here with group.protocol=classic"
                ));
            }
            preview.groups.push(group.name);
        }
        preview.groups.sort_unstable();
        self.preview_access(&mut preview).await;
        Ok(preview)
    }

    /// A source without these features, or a user without the right to see them, refuses the requests.
    async fn preview_access(&self, preview: &mut Preview) {
        let acls = acls::read(&self.source).await;
        if let Some(error) = acls.as_ref().err().filter(|_| self.copies_acls) {
            preview.warnings.push(format!("the source does not list its ACLs: {error}"));
        }
        let (supported, others): (Vec<_>, Vec<_>) = acls.into_iter().flatten().partition(acls::is_supported);
        preview.acls = if self.copies_acls { supported.len() } else { 0 };
        let users =
            self.source.call_any(&DescribeUserScramCredentialsRequest::default().with_users(None)).await;
        let quotas = self.source.call_any(&DescribeClientQuotasRequest::default()).await;
        let mut transactional_ids = 0;
        for broker in self.source.brokers() {
            let listed = self.source.call(broker, &ListTransactionsRequest::default()).await;
            transactional_ids += listed.map_or(0, |it| it.transaction_states.len());
        }
        let left_behind = [
            (supported.len() - preview.acls, "ACLs are copied only with --acls"),
            (others.len(), "ACLs for delegation tokens and users are not supported"),
            (
                users.map_or(0, |it| it.results.len()),
                "passwords cannot be read, so create those users with `flotilla user`",
            ),
            (
                quotas.map_or(0, |it| it.entries.map_or(0, |all| all.len())),
                "quotas are not copied, so set them with `flotilla quota`",
            ),
            (
                transactional_ids,
                "transactional ids are not copied, so end all transactions before the promotion",
            ),
        ];
        let found = left_behind.into_iter().filter(|(count, _)| *count > 0);
        preview.warnings.extend(found.map(|(count, what)| format!("{what} (the source has {count})")));
    }
}
