//! What a reader learns of a topic that the ACLs hide.

use manager_metadata::access::{AccessChange, UserName};
use manager_metadata::finding::{Finding, Reader};
use manager_metadata::testing::newest_cluster;

use super::*;

#[test]
fn a_hidden_topic_is_not_named_and_its_problems_still_count() {
    let [root, ann] = ["root", "ann"].map(|name| UserName::new(name).unwrap());
    let closing = [AccessChange::Superuser { user: root, is_superuser: true }, AccessChange::Required(true)];
    let access = newest_cluster(1, &closing.map(Command::ChangeAccess)).access().clone();
    let reader = Reader::Client { user: ann, from: [127, 0, 0, 1].into(), access };

    let findings = || {
        let hidden = Finding::of_topic("lines", "neglects lines".to_owned());
        vec![hidden, Finding::general("is slow".to_owned())]
    };
    let alerts =
        Alerts::new(Vec::new(), vec![GroupId::new(1, 1)], Vec::new()).with_texts(findings(), findings());
    let alerts = [(NodeId::new(2), alerts)].into();

    let whole = Status::with_alerts(&cluster_view(), &alerts);
    let shown = Status::with_alerts(&ClusterView { reader, ..cluster_view() }, &alerts);
    let naming = |texts: &[String]| texts.iter().filter(|text| text.contains("lines")).count();

    assert_eq!([naming(&whole.problems), naming(&whole.notices)], [2, 1]);
    assert_eq!([naming(&shown.problems), naming(&shown.notices)], [0, 0]);
    assert_eq!([shown.problems.len(), shown.notices.len()], [whole.problems.len(), whole.notices.len() - 1]);
}
