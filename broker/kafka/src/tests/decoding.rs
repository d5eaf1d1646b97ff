//! The guard and the decoders accept every good request, and no bytes make them panic or take much memory.

use kafka_protocol::messages::ApiKey;
use proptest::prelude::*;

use crate::apis::sample::Sample;
use crate::apis::samples;
use crate::wire::{CheckedBody, ELEMENTS_MAX, Layout, Malformed};

/// Every API but Produce, in every version that this broker serves.
fn all_versions() -> impl Iterator<Item = (Sample, i16)> {
    let versions = samples().into_iter().flat_map(|sample| {
        let key = sample.api.key;
        sample.api.versions.clone().map(move |version| (key, version))
    });
    versions.map(|(key, version)| (find(key), version))
}

fn decodes(sample: &Sample, version: i16, body: &[u8]) -> Result<(), Malformed> {
    sample.decode(&sample.request(version, body))
}

fn find(key: ApiKey) -> Sample {
    samples().into_iter().find(|sample| sample.api.key == key).expect("the API is served")
}

#[test]
fn the_guard_accepts_every_request_of_an_independent_encoder_and_reads_it_to_its_last_byte() {
    for (sample, version) in all_versions() {
        let (key, body) = (sample.api.key, sample.body(version));
        assert_eq!(decodes(&sample, version, &body), Ok(()), "{key:?} v{version}");
        for cut in 0..body.len() {
            let request = sample.request(version, &body[..cut]);
            assert!(CheckedBody::of(&request).is_err(), "{key:?} v{version} cut at {cut} of {}", body.len());
        }
    }
}

#[test]
fn eight_bytes_that_request_gigabytes_are_refused() {
    let metadata = find(ApiKey::Metadata);
    for version in metadata.api.versions.clone() {
        let body: &[u8] = match metadata.api.layout(version) {
            Layout::Classic => b"\x7f\xff\xff\xff\0\0\0\0",
            Layout::Flexible => b"\xff\xff\xff\xff\x0f\0\0\0",
        };
        let refused = decodes(&metadata, version, body);
        assert!(matches!(refused, Err(Malformed::CutOff { .. })), "v{version}: {refused:?}");
    }
}

#[test]
fn a_request_with_too_many_elements_is_refused() {
    let count = ELEMENTS_MAX + 1;
    let mut body = (count as i32).to_be_bytes().to_vec();
    body.resize(4 + 2 * count, 0);
    let refused = decodes(&find(ApiKey::Metadata), 0, &body);
    assert_eq!(refused, Err(Malformed::TooMany { limit: ELEMENTS_MAX }));
}

/// OffsetFetch hashed a name of megabytes once for each partition, and its thread served no other client meanwhile.
#[test]
fn a_string_is_no_longer_in_the_flexible_layout_than_in_the_classic_one() {
    let with_name = |extra: u8| {
        let name = vec![b'x'; 32_767 + usize::from(extra)];
        decodes(&find(ApiKey::DeleteGroups), 2, &[&[2, 0x80 + extra, 0x80, 2], &name[..], &[0]].concat())
    };
    assert_eq!(with_name(0), Ok(()));
    assert!(matches!(with_name(1), Err(Malformed::Length { .. })));
}

/// Two requests of 800 KB stopped a broker for 13 s, because it hashed a name of 32 KB for each of 199,000 partitions.
#[test]
fn a_long_name_cannot_have_very_many_partitions() {
    let with = |length: &[u8], bytes: usize| {
        // A timeout, one topic, and 2^17 - 1 partitions.
        let body = [&[0, 0, 0, 0, 2], length, &vec![b'x'; bytes], &[0x80, 0x80, 8], &vec![0; (4 << 17) - 2]];
        decodes(&find(ApiKey::ListPartitionReassignments), 0, &body.concat())
    };
    assert_eq!(with(&[0xfa, 1], 249), Ok(()));
    assert_eq!(with(&[0x80, 0x80, 2], 32_767), Err(Malformed::LongNames));
}

/// The replica state of a Fetch is a tagged field. It counted as one element, with millions of tagged fields inside.
#[test]
fn a_tagged_field_cannot_hide_elements_whatever_size_it_declares() {
    let with_size = |size: &[u8]| {
        // No topics, no forgotten ones, no rack, and one tagged field with the number 1.
        let mut body = [&[0; 21][..], &[1, 1, 1, 1, 1], size].concat();
        // A replica's id and epoch, and 2^18 empty tagged fields.
        body.extend([0; 12]);
        body.extend([0x80, 0x80, 0x10]);
        body.resize(body.len() + (2 << 18), 0);
        decodes(&find(ApiKey::Fetch), 15, &body)
    };
    assert_eq!(with_size(&[0x8f, 0x80, 0x20]), Err(Malformed::TooMany { limit: ELEMENTS_MAX }));
    assert_eq!(with_size(&[0]), Err(Malformed::Decode));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn no_bytes_cause_a_panic(
        row in any::<proptest::sample::Index>(),
        body in proptest::collection::vec(any::<u8>(), 0..128),
    ) {
        let all: Vec<_> = all_versions().collect();
        let (sample, version) = &all[row.index(all.len())];
        let _ = decodes(sample, *version, &body);
    }

    #[test]
    fn no_change_of_a_good_request_causes_a_panic(
        row in any::<proptest::sample::Index>(),
        changes in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let all: Vec<_> = all_versions().collect();
        let (sample, version) = &all[row.index(all.len())];
        let mut body = sample.body(*version);
        for (at, byte) in changes {
            let at = at.index(body.len().max(1));
            if let Some(changed) = body.get_mut(at) {
                *changed = byte;
            }
        }
        let _ = decodes(sample, *version, &body);
    }
}
