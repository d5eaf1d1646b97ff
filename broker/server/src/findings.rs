//! Collects what the parts of a broker have to say in the status: their problems, and how much of their limits they use.

use broker_gateway::Gateway;
use broker_gateway_admin::GroupMonitor;
use broker_kafka::Port;
use flotilla_ops::expiry::CertificateFindings;
use manager_metadata::clock;
use manager_metadata::finding::Finding;
use manager_metadata::usage::Usage;

use crate::backend::ClusterBackend;
use crate::replicas::cleaner::Cleaner;
use crate::replicas::linked::Linked;
use crate::replicas::retention;
use crate::{address_check, transactions};

/// Each text continues "broker 1 ", and ends with what to do.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Work that is stopped or dropped.
    pub(crate) problems: Vec<Finding>,
    /// What will stop work unless an operator acts.
    pub(crate) notices: Vec<Finding>,
    pub(crate) usage: Vec<Usage>,
}

impl Findings {
    /// Runs each second, so no part may wait or walk over all its data.
    pub(crate) fn gather(
        backend: &ClusterBackend,
        port: &Port,
        cleaner: &Cleaner,
        gateway: &Gateway,
        groups: &GroupMonitor,
    ) -> Self {
        let (metadata, registry, mut findings) = (backend.metadata(), backend.registry(), Self::default());
        findings.usage.push(retention::producer_usage(&metadata, registry));
        findings.usage.extend(transactions::metrics::usage(registry));
        findings.usage.extend(backend.group_usage());
        findings.usage.extend(port.usage().into_iter().chain(gateway.usage()));
        let certificates = CertificateFindings::for_clients(backend.handle(), port.is_certificate_rejected());
        findings.add_general(certificates.problems, certificates.notices);
        findings.problems.extend(
            address_check::duplicates(
                &backend.listeners,
                &metadata,
                backend.handle().id(),
                &backend.handle().live(),
            )
            .into_iter()
            .map(Finding::general),
        );
        if let Some(own) = metadata.broker(backend.handle().id()) {
            let is_proven = |bound| port.has_record_clients(bound);
            address_check::add_wrong_ports(&backend.listeners, &metadata, own, is_proven, &mut findings);
        }
        findings.problems.extend(registry.overdue.problems());
        findings.problems.extend(cleaner.problems());
        findings.problems.extend(backend.shares.setbacks.problems());
        findings.problems.extend(clock::problem().map(Finding::general));
        findings.notices.extend(clock::notice().map(Finding::general));
        findings.add_ports(backend, port);
        findings.notices.extend(registry.stalls.notice(&metadata));
        findings.notices.extend(groups.notice());
        findings.notices.extend(port.offsets_reader_notice().map(Finding::general));
        findings.notices.extend(backend.shares.notices());
        findings.notices.extend(registry.job_ids.lock().notice());
        findings.notices.extend(registry.future_records.lock().clone());
        findings.notices.extend(registry.pinned_jobs.lock().clone());
        let linked = Linked::of(&metadata, registry);
        findings.problems.extend(linked.problems());
        findings.notices.extend(linked.notice());
        findings.problems.extend(registry.backups.problems(&metadata));
        findings.notices.extend(registry.backups.notices());
        findings.problems.extend(findings.usage.iter().filter_map(Usage::problem).map(Finding::general));
        findings.notices.extend(findings.usage.iter().filter_map(Usage::notice).map(Finding::general));
        findings
    }

    /// The listeners, the tokens and the memory pools know nothing of topics and groups.
    fn add_ports(&mut self, backend: &ClusterBackend, port: &Port) {
        let mut problems = Vec::new();
        let mut notices = Vec::new();

        backend.listeners.add_findings(&backend.metadata(), &mut problems, &mut notices);
        if let Some(tokens) = port.authenticator().tokens {
            tokens.add_findings(&mut problems, &mut notices);
        }
        notices.extend(backend.address_notices.borrow().clone());
        port.add_refusals(&mut problems, &mut notices);
        self.add_general(problems, notices);
    }

    fn add_general(&mut self, problems: Vec<String>, notices: Vec<String>) {
        self.problems.extend(problems.into_iter().map(Finding::general));
        self.notices.extend(notices.into_iter().map(Finding::general));
    }
}
