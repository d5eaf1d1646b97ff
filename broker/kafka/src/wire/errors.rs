//! Tells whether a response reports an error, so that operators see failed requests.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;

/// A response of Kafka's protocol.
pub(crate) trait ResponseBody {
    /// Whether a part of it has an error, apart from those that every member of a group meets.
    fn has_error(&self) -> bool;
}

/// Whether this is the number of an error. Three of them are ordinary: a new member of a group gets its id with one, all
/// members hear of a rebalance by another, and the last one says that the preferred broker leads already.
fn is_error(code: i16) -> bool {
    let ordinary = [
        ResponseError::MemberIdRequired,
        ResponseError::RebalanceInProgress,
        ResponseError::ElectionNotNeeded,
    ];
    code != 0 && !ordinary.map(|error| error.code()).contains(&code)
}

/// Whether there is an error at a place: a list in the response such as `topics`, a list in each of its elements such as
/// `topics.partitions`, or the response `itself`.
macro_rules! any_error {
    ($of:expr, itself) => { is_error($of.error_code) };
    ($of:expr, $list:ident) => { $of.$list.iter().any(|element| any_error!(element, itself)) };
    ($of:expr, $list:ident.$next:ident $($rest:tt)*) => {
        $of.$list.iter().any(|element| any_error!(element, $next $($rest)*))
    };
}

macro_rules! responses {
    ($($response:ident: $($place:ident $(.$next:ident)*),+;)*) => {
        $(impl ResponseBody for $response {
            fn has_error(&self) -> bool {
                $(any_error!(self, $place $(.$next)*))||+
            }
        })*
    };
}

responses! {
    ListOffsetsResponse: topics.partitions;
    MetadataResponse: topics, topics.partitions;
    OffsetCommitResponse: topics.partitions;
    OffsetFetchResponse: itself, topics.partitions, groups, groups.topics.partitions;
    FindCoordinatorResponse: itself, coordinators;
    JoinGroupResponse: itself;
    HeartbeatResponse: itself;
    LeaveGroupResponse: itself, members;
    SyncGroupResponse: itself;
    DescribeGroupsResponse: groups;
    ListGroupsResponse: itself;
    SaslHandshakeResponse: itself;
    ApiVersionsResponse: itself;
    CreateTopicsResponse: topics;
    DeleteTopicsResponse: responses;
    DeleteRecordsResponse: topics.partitions;
    InitProducerIdResponse: itself;
    OffsetForLeaderEpochResponse: topics.partitions;
    DescribeAclsResponse: itself;
    CreateAclsResponse: results;
    DeleteAclsResponse: filter_results;
    DescribeConfigsResponse: results;
    AlterConfigsResponse: responses;
    DescribeLogDirsResponse: itself, results;
    CreatePartitionsResponse: results;
    SaslAuthenticateResponse: itself;
    DeleteGroupsResponse: results;
    IncrementalAlterConfigsResponse: responses;
    ElectLeadersResponse: itself, replica_election_results.partition_result;
    AlterPartitionReassignmentsResponse: itself, responses.partitions;
    ListPartitionReassignmentsResponse: itself;
    DescribeQuorumResponse: itself, topics.partitions;
    OffsetDeleteResponse: itself, topics.partitions;
    DescribeUserScramCredentialsResponse: itself, results;
    AlterUserScramCredentialsResponse: results;
    DescribeClientQuotasResponse: itself;
    AlterClientQuotasResponse: entries;
    DescribeClusterResponse: itself;
    DescribeProducersResponse: topics.partitions;
    DescribeTopicPartitionsResponse: topics;
    AddOffsetsToTxnResponse: itself;
    EndTxnResponse: itself;
    AlterReplicaLogDirsResponse: results.partitions;
    CreateDelegationTokenResponse: itself;
    RenewDelegationTokenResponse: itself;
    ExpireDelegationTokenResponse: itself;
    DescribeDelegationTokenResponse: itself;
    WriteTxnMarkersResponse: markers.topics.partitions;
    TxnOffsetCommitResponse: topics.partitions;
    DescribeTransactionsResponse: transaction_states;
    ListTransactionsResponse: itself;
    ConsumerGroupHeartbeatResponse: itself;
    ConsumerGroupDescribeResponse: groups;
    ListConfigResourcesResponse: itself;
    ShareGroupHeartbeatResponse: itself;
    ShareGroupDescribeResponse: groups;
    AlterShareGroupOffsetsResponse: itself, responses.partitions;
    DeleteShareGroupOffsetsResponse: itself, responses;
}

impl ResponseBody for AddPartitionsToTxnResponse {
    fn has_error(&self) -> bool {
        let mut partitions =
            self.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
        partitions.any(|partition| is_error(partition.partition_error_code))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn an_error_counts_at_each_place_of_a_response() {
        let topic =
            MetadataResponseTopic::default().with_partitions(vec![MetadataResponsePartition::default()]);
        let response =
            |topic| MetadataResponse::default().with_topics(vec![MetadataResponseTopic::default(), topic]);
        assert!(!response(topic.clone()).has_error());
        assert!(response(topic.clone().with_error_code(3)).has_error());
        let failed = MetadataResponsePartition::default().with_error_code(5);
        assert!(response(topic.with_partitions(vec![failed])).has_error());
    }

    #[test]
    fn what_every_member_of_a_group_meets_is_no_error() {
        let joined = |error: ResponseError| JoinGroupResponse::default().with_error_code(error.code());
        assert!(!joined(ResponseError::MemberIdRequired).has_error());
        assert!(!joined(ResponseError::RebalanceInProgress).has_error());
        assert!(joined(ResponseError::UnknownMemberId).has_error());
    }
}
