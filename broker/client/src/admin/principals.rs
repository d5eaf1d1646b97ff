//! Checks the certificate subjects in ACLs against a cluster's mapping rules.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::protocol::ConfigResource;
use kafka_protocol::messages::DescribeUserScramCredentialsRequest;
use manager_metadata::access::{Mismatch, PrincipalRules, is_subject};
use manager_metadata::configs::cluster::access::PRINCIPAL_MAPPING_RULES;

use super::{ConfigEntry, Detail, only};
use crate::client::Client;
use crate::error::Error;

impl Client {
    /// All configs of one broker. Unlike the defaults of all brokers, they include the values from config files.
    ///
    /// # Errors
    /// The error of the last broker, if none describes its configs.
    pub async fn broker_configs(&self) -> Result<Vec<ConfigEntry>, Error> {
        self.metadata(Some(&[])).await?;
        let mut outcome = Ok(Vec::new());

        for broker in self.brokers() {
            let name = broker.0.to_string();
            let request = Self::describe_configs_request(ConfigResource::Broker, &[&name], Detail::Values);
            let response = self.call(broker, &request).await;

            outcome = response.and_then(|response| only(Self::described_configs(&[&name], response)));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// The users with a password.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn users_with_password(&self) -> Result<Vec<String>, Error> {
        let response =
            self.call_any(&DescribeUserScramCredentialsRequest::default().with_users(None)).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;

        Ok(response.results.iter().map(|result| result.user.to_string()).collect())
    }

    /// The names among `users` that have the form of a subject, although no client of this Flotilla cluster can have
    /// them. Without a subject among the names, no request is sent.
    ///
    /// # Errors
    /// Also if the user may not describe the cluster's configs.
    pub async fn unmatched_subjects<'a>(
        &self,
        users: impl IntoIterator<Item = &'a str>,
    ) -> Result<BTreeMap<&'a str, Mismatch>, Error> {
        let mut subjects: BTreeSet<&str> = users.into_iter().filter(|user| is_subject(user)).collect();
        if subjects.is_empty() {
            return Ok(BTreeMap::new());
        }

        let configs = self.broker_configs().await?;
        let text = configs.iter().find(|config| config.name.as_str() == PRINCIPAL_MAPPING_RULES.name);
        let rules: PrincipalRules =
            text.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or_default();

        for user in self.users_with_password().await? {
            subjects.remove(user.as_str());
        }
        Ok(subjects.into_iter().filter_map(|subject| Some((subject, rules.mismatch(subject)?))).collect())
    }
}
