//! Which renewed certificates a listener refuses, and what the status says when clients reject a certificate.

use std::path::PathBuf;

use broker_client::security::Tls;
use kafka_protocol::messages::ApiVersionsRequest;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use tempfile::TempDir;
use tokio_rustls::TlsConnector;

use super::authentication::broker;
use super::listeners::start;
use super::*;
use crate::listener::{Encryption, ListenerFiles, ListenerTls, Login};

type Signer = CertifiedIssuer<'static, KeyPair>;
type Change = fn(&mut CertificateParams);

const USUAL: Change = |_| {};
const FUTURE: Change = |params| params.not_before = date_time_ymd(4000, 1, 1);
const EXPIRED: Change = |params| params.not_after = date_time_ymd(2000, 1, 1);
const FOR_CLIENTS: Change = |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
const NOT_SIGNING: Change = |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment];

fn authority(name: &str, parent: Option<&Signer>, change: Change) -> Signer {
    authority_with(KeyPair::generate().unwrap(), name, parent, change)
}

fn authority_with(key: KeyPair, name: &str, parent: Option<&Signer>, change: Change) -> Signer {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);

    match parent {
        Some(parent) => Signer::signed_by(params, key, parent).unwrap(),
        None => Signer::self_signed(params, key).unwrap(),
    }
}

/// The files of a listener.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn install(&self, signer: &Signer, sent: &[&Signer], change: Change) {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let own = params.signed_by(&key, signer).unwrap().pem();

        let chain = sent.iter().fold(own, |chain, next| chain + &next.pem());
        std::fs::write(self.path("cert"), chain).unwrap();
        std::fs::write(self.path("key"), key.serialize_pem()).unwrap();
    }

    fn load(&self) -> Arc<ListenerTls> {
        let identity = Some((self.path("cert"), self.path("key")));
        Arc::new(ListenerTls::load(ListenerFiles { identity, ..ListenerFiles::default() }, None).unwrap())
    }

    /// Whether a client that trusts `root` is served. Returns when the broker has seen the outcome of the handshake.
    async fn is_accepted(&self, server: &Server, root: &Signer) -> bool {
        std::fs::write(self.path("trusted"), root.pem()).unwrap();
        let config = Tls { authorities: Some(self.path("trusted")), identity: None }.load().unwrap();
        let mut stream = TcpStream::connect(server.address).await.unwrap();

        let connector = TlsConnector::from(config);
        if let Ok(stream) = connector.connect("localhost".try_into().unwrap(), &mut stream).await {
            Client { stream, next_id: 1 }.call(0, &ApiVersionsRequest::default()).await;
            return true;
        }
        let _ = stream.read_to_end(&mut Vec::new()).await;
        false
    }
}

async fn serve(tls: &Arc<ListenerTls>) -> Server {
    start(&broker().await, Encryption::Own(tls.clone()), Login::Optional).await
}

/// The numbers of problems and of notices.
fn counts(tls: &ListenerTls) -> (usize, usize) {
    let findings = tls.findings("apps");
    (findings.problems.len(), findings.notices.len())
}

#[tokio::test]
async fn a_renewal_that_clients_would_reject_is_refused() {
    let root = authority("root", None, USUAL);
    let middle = authority("middle", Some(&root), USUAL);
    let expired = authority("expired", Some(&root), EXPIRED);
    let rekeyed = authority("middle", Some(&root), USUAL);
    let files = Files::new();
    files.install(&middle, &[&middle], USUAL);
    let tls = files.load();
    let server = serve(&tls).await;

    for (signer, sent, change, expected) in [
        (&middle, &middle, FUTURE, "is not valid before 4000-01-01"),
        (&middle, &middle, EXPIRED, "expired at 2000-01-01"),
        (&middle, &middle, FOR_CLIENTS, "without serverAuth"),
        (&middle, &middle, NOT_SIGNING, "without digitalSignature"),
        (&middle, &root, USUAL, "not followed by its intermediate certificate \"CN=middle\""),
        (&middle, &rekeyed, USUAL, "\"CN=middle\" that has the issuer's name, but not the issuer's key"),
        (&expired, &expired, USUAL, "an intermediate certificate that expired"),
    ] {
        files.install(signer, &[sent], change);
        tls.reload();
        tls.reload();

        let findings = tls.findings("apps");
        assert!(tls.has_refused_files() && findings.problems[0].contains(expected), "{findings:?}");
        assert!(files.is_accepted(&server, &root).await, "{expected}");
    }

    let root_key = KeyPair::from_pem(&root.key().serialize_pem()).unwrap();
    let cross_signature = authority_with(root_key, "root", Some(&expired), EXPIRED);
    files.install(&middle, &[&middle, &cross_signature], USUAL);
    tls.reload();
    assert_eq!(counts(&tls), (0, 0));
}

#[test]
fn an_unusable_certificate_at_the_start_is_a_problem_until_it_is_replaced() {
    let root = authority("root", None, USUAL);
    let files = Files::new();
    files.install(&root, &[], FOR_CLIENTS);
    let tls = files.load();
    assert!(
        tls.findings("apps").problems[0].contains("apps that has an extended key usage without serverAuth")
    );

    files.install(&root, &[], USUAL);
    tls.reload();
    assert_eq!(counts(&tls), (0, 0));
}

#[tokio::test]
async fn a_rejection_is_a_problem_unless_the_certificate_is_known_to_work() {
    let root = authority("root", None, USUAL);
    let other = authority("other", None, USUAL);
    let files = Files::new();
    files.install(&root, &[], USUAL);
    let tls = files.load();
    let server = serve(&tls).await;

    assert!(!files.is_accepted(&server, &other).await);
    assert_eq!(counts(&tls), (1, 0), "no client has accepted it");
    assert!(files.is_accepted(&server, &root).await);
    assert_eq!(counts(&tls), (0, 1));

    files.install(&other, &[], USUAL);
    tls.reload();
    assert!(files.is_accepted(&server, &other).await);
    assert_eq!(counts(&tls), (0, 0));
    assert!(!files.is_accepted(&server, &root).await);
    assert!(tls.findings("apps").problems[0].contains("apps that clients reject"), "the authority is new");
}

#[test]
fn a_false_intermediate_at_any_depth_stays_a_problem_after_a_client_has_skipped_the_verification() {
    let root = authority("root", None, USUAL);
    let [upper, false_upper] = [(); 2].map(|()| authority("upper", Some(&root), USUAL));
    let [lower, false_lower] = [(); 2].map(|()| authority("lower", Some(&upper), USUAL));
    let files = Files::new();

    for (sent, problems) in [
        (vec![&false_lower, &upper], 1),
        (vec![&lower, &false_upper], 1),
        (vec![&false_lower, &lower, &false_upper, &upper], 0),
    ] {
        files.install(&lower, &sent, USUAL);
        let tls = files.load();

        tls.note_acceptance();
        assert_eq!(counts(&tls), (problems, 0));
    }
}
